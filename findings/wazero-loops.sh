#!/bin/sh
# With WithCloseOnContextDone, wazero's compiled code goes back to Go at each turn of each loop, to ask whether the
# module was closed.  The documentation speaks of a small cost.  A loop that does little in a turn takes dozens of
# times as long, although its context never ends.
#
# The option is the only way that wazero itself has to end a module that computes for too long, so every host of other
# people's modules wants it.  What counts is the number of turns: a loop that is unrolled pays less.  Needs Go.
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/tetratelabs/wazero"
)

// module exports count, which counts its argument down to 0.
const module = "\x00asm\x01\x00\x00\x00" +
	"\x01\x05\x01\x60\x01\x7f\x00" + // a type: one i32, and no results
	"\x03\x02\x01\x00" + // a function of it
	"\x07\x09\x01\x05count\x00\x00" + // its name
	"\x0a\x10\x01\x0e\x00" + // its code, without locals
	"\x03\x40\x20\x00\x41\x01\x6b\x22\x00\x0d\x00\x0b\x0b" // loop, subtract 1, br_if 0, end

// turn returns the nanoseconds of a turn, in the fastest of some runs.
func turn(closable bool) float64 {
	const turns = 2_000_000
	ctx := context.Background()
	r := wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfigCompiler().WithCloseOnContextDone(closable))
	defer r.Close(ctx)
	m, err := r.Instantiate(ctx, []byte(module))
	if err != nil {
		panic(err)
	}
	best := time.Hour
	for range 10 {
		start := time.Now()
		if _, err := m.ExportedFunction("count").Call(ctx, turns); err != nil {
			panic(err)
		}
		best = min(best, time.Since(start))
	}
	return float64(best) / turns
}

func main() {
	without, with := turn(false), turn(true)
	fmt.Printf("a turn takes %.1f ns without the option, and %.1f ns with it: %.0f times as long\n", without, with, with/without)
	if with < 10*without {
		fmt.Println("changed: it used to be more than 10 times")
		os.Exit(1)
	}
}
GO
go mod init finding 2>/dev/null
go get github.com/tetratelabs/wazero@v1.12.0 2>/dev/null
go mod tidy 2>/dev/null
go list -m github.com/tetratelabs/wazero
go run .
