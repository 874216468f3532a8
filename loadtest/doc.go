// Package loadtest is the load generator behind "pyro-cluster loadtest".  It measures calls of
// objects, optionally under fault injection.
//
// It is a part of the product, and its API may change in any release.
//
// [Run] takes a [Config] and returns a report.  It connects to the target or starts its
// own (nodes and object servers as child processes), generates load (package traffic), injects
// faults on a schedule (packages fault and link), and checks what the callers observed against what
// the servants executed (package ledger).  Those packages, and that of the report, are below
// internal/loadtest at the root of the module.
//
// The load may also be the tasks of a user's Python script (package loadtest/internal/script), against
// the user's own programs.
//
// A Config comes from [Settings], which are the flags of the command line and the keys of a
// scenario file.
package loadtest
