// Package agents holds tests of mobile agents on real hosts, which are killed and paused meanwhile:
//
//	go test -v -run TestAgentsSurvive ./internal/e2e/agents -agents.count 1000 -agents.hops 10
//
// testdata/hopper.wasm is made of examples/agents/hopper/hopper.c, as that says.
package agents
