package main

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// singleFlags are the flags of a load test that look as if they could be repeated, as --fault can.
var singleFlags = []string{"call", "work", "slo"}

// recordingValue remembers every value that its flag was given.
type recordingValue struct {
	pflag.Value
	given []string
}

// Set implements pflag.Value.
func (v *recordingValue) Set(text string) error {
	v.given = append(v.given, text)
	return v.Value.Set(text)
}

// recordSingleFlags prepares flags for warnOfRepeatedFlags.
func recordSingleFlags(flags *pflag.FlagSet) {
	for _, name := range singleFlags {
		flag := flags.Lookup(name)
		flag.Value = &recordingValue{Value: flag.Value}
	}
}

// warnOfRepeatedFlags names the values that a later one has replaced.  They are no error, because
// scripts may rely on the last value to override a default of their own.
func warnOfRepeatedFlags(w io.Writer, flags *pflag.FlagSet) {
	for _, name := range singleFlags {
		given := flags.Lookup(name).Value.(*recordingValue).given
		if len(given) < 2 {
			continue
		}
		var ignored []string
		for _, text := range given[:len(given)-1] {
			ignored = append(ignored, strconv.Quote(text))
		}
		fmt.Fprintf(w, "warning: only the last --%s counts; ignored: %s\n", name, strings.Join(ignored, ", "))
	}
}
