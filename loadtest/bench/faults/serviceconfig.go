package main

import (
	"fmt"
	"time"
)

// These are the parts of gRPC's service config.  loadtest/bench/README.md shows them, and gives the reasons.
const (
	roundRobin   = `{"round_robin": {}}`
	leastRequest = `{"least_request_experimental": {"choiceCount": 10}}`

	outlierDetection = `{"outlier_detection_experimental": {
		"interval": "0.1s", "maxEjectionPercent": 33,
		"failurePercentageEjection": {"threshold": 50, "enforcementPercentage": 100, "minimumHosts": 1, "requestVolume": 1},
		"childPolicy": [%s]}}`

	retries = `{"name": [{}], "retryPolicy": {
		"maxAttempts": 5, "initialBackoff": "0.01s", "maxBackoff": "0.1s", "backoffMultiplier": 2,
		"retryableStatusCodes": [%s]%s}}`
	anyFailure = `"UNAVAILABLE", "UNKNOWN"`
	noEffect   = `"ABORTED"`
)

// attemptMargin is how much longer than the method grpcio waits for one attempt, and the tuned
// pyro-cluster for a hedge.  It leaves time for another attempt before the call is late.
const attemptMargin = 100 * time.Millisecond

// serviceConfig returns the policies of a gRPC client.
func serviceConfig(s scenario, name system) string {
	if name != grpcTuned {
		return fmt.Sprintf(`{"loadBalancingConfig": [%s]}`, roundRobin)
	}

	picker := roundRobin
	if s.language == golang {
		picker = leastRequest // grpcio lacks it
	}
	balancer := fmt.Sprintf(outlierDetection, picker)
	return fmt.Sprintf(`{"loadBalancingConfig": [%s], "methodConfig": [%s]}`, balancer, methodConfig(s))
}

// methodConfig returns the retry policy, or nothing for a method that may not be retried.
func methodConfig(s scenario) string {
	if s.fault == unavailable {
		return fmt.Sprintf(retries, noEffect, "")
	}
	if !s.method.readOnly {
		return ""
	}
	// Only grpcio can time an attempt out.  If no second attempt fits into the deadline, that would
	// turn late calls into failed ones.
	attemptTimeout := s.method.work + attemptMargin
	hasTimeForRetry := attemptTimeout+s.method.work < deadline
	if s.language != python || !hasTimeForRetry {
		return fmt.Sprintf(retries, anyFailure, "")
	}
	return fmt.Sprintf(retries, anyFailure, fmt.Sprintf(`, "perAttemptRecvTimeout": "%.3fs"`, attemptTimeout.Seconds()))
}
