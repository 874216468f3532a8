package env

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// UseParsers makes a flag of one of pflag's own types accept the spellings of package parse, from
// whatever source it is set.  Other flags are left alone.
func UseParsers(f *pflag.Flag) {
	switch f.Value.(type) {
	case *parsedValue, *parsedBool, *trimmedList:
		return
	}
	switch f.Value.Type() {
	case "bool":
		f.Value = &parsedBool{parsedValue{f.Value, canonical(parse.Bool)}}
	case "int", "int64":
		if unit, _ := pflag.UnquoteUsage(f); unit == "MiB" {
			f.Value = &parsedValue{f.Value, canonical(mebibytes)}
		} else {
			f.Value = &parsedValue{f.Value, canonical(parse.Int)}
		}
	case "uint", "uint64":
		f.Value = &parsedValue{f.Value, canonical(parse.Uint)}
	case "duration":
		f.Value = &parsedValue{f.Value, canonical(parse.Duration)}
	case "stringSlice":
		f.Value = &trimmedList{f.Value, f.Value.(pflag.SliceValue)}
	default:
		return
	}
	// pflag omits zero defaults from the help, but recognizes "0s" and "[]" as zero only for its own
	// types.
	if f.DefValue == "0s" || f.DefValue == "[]" {
		f.DefValue = ""
	}
}

// canonical returns a function that rewrites a value in the spelling that pflag accepts.
func canonical[T any](parser func(string) (T, error)) func(string) (string, error) {
	return func(s string) (string, error) {
		v, err := parser(s)
		return fmt.Sprint(v), err
	}
}

// mebibytes parses a number of MiB, or a size with a unit.
func mebibytes(s string) (int64, error) {
	if n, err := parse.Int(s); err == nil {
		return n, nil
	}
	if n, err := parse.Size(s); err == nil && n%(1<<20) == 0 {
		return n >> 20, nil
	}
	return 0, errors.New("want a whole number of MiB, such as 256, 256MiB or 1GiB")
}

// parsedValue is a value of pflag behind one of our parsers.
type parsedValue struct {
	pflag.Value
	rewrite func(string) (string, error)
}

func (v *parsedValue) Set(s string) error {
	s, err := v.rewrite(s)
	if err != nil {
		return err
	}
	if err = v.Value.Set(s); errors.Is(err, strconv.ErrRange) {
		return errors.New("out of range")
	}
	return err
}

type parsedBool struct{ parsedValue }

// IsBoolFlag tells pflag and cobra that the flag takes no separate argument.
func (*parsedBool) IsBoolFlag() bool { return true }

// trimmedList is a comma-separated list that ignores white space around its items.  A list with
// double quotes is CSV, and is taken as it is.
type trimmedList struct {
	pflag.Value
	pflag.SliceValue
}

func (l *trimmedList) Set(s string) error {
	if strings.Contains(s, `"`) {
		return l.Value.Set(s)
	}
	s = textfile.Trim(s)
	if strings.ContainsAny(s, "\r\n") { // pflag would drop all lines but the first
		return errors.New("want items separated by commas, not by line breaks")
	}
	return l.Value.Set(strings.Join(parse.List(s), ","))
}
