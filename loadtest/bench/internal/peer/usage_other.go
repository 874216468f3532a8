//go:build !linux

package peer

import "time"

// These figures are measured only on Linux, and are 0 elsewhere.

func cpuTime(int) (time.Duration, error) { return 0, nil }

func residentMB(int) float64 { return 0 }

func readMachine() machineUsage { return machineUsage{} }
