package main

import (
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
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

// warnOfRepeatedFlags warns of flag values that a later value has replaced.  Repeating a flag is not
// an error, because scripts may do so to override their own defaults.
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
		escape.Fprintf(w, "warning: only the last --%s counts; ignored: %s\n", name, strings.Join(ignored, ", "))
	}
}

// droppedConditions returns the conditions of the earlier --slo flags that the last one lacks.
func droppedConditions(flags *pflag.FlagSet) []string {
	slo := flags.Lookup("slo").Value.(*recordingValue)
	kept := conditionsOf(slo.String())
	var dropped []string
	for _, text := range slo.given {
		for _, condition := range conditionsOf(text) {
			if condition != "" && !slices.Contains(kept, condition) && !slices.Contains(dropped, condition) {
				dropped = append(dropped, condition)
			}
		}
	}
	return dropped
}

// conditionsOf splits an SLO into its conditions.  An overridden SLO may be invalid, and is then
// returned unsplit.
func conditionsOf(text string) []string {
	slo, err := report.ParseSLO(text)
	if err != nil {
		return []string{text}
	}
	var conditions []string
	for _, condition := range slo {
		conditions = append(conditions, condition.String())
	}
	return conditions
}
