package server

import (
	"errors"
	"fmt"
	"slices"
)

// ErrStopped is returned by [Node.Ready] for a node that has stopped, and by [Node.Run] for a node
// that was run or closed before.  To restart a node, call [New] again.
var ErrStopped = errors.New("the node has stopped")

// ConfigError is a failure that a change of the [Config] can fix.  [Config.Validate] returns one for
// an invalid value.  [New] and [Node.Run] also return one for a value that does not work on this
// machine, such as a port that is in use.
type ConfigError struct {
	// Field is the name of the field, such as "Port" or "HTTP.Port".
	Field string
	// Err is the underlying error, such as a *net.OpError.  It may be nil.
	Err error

	problem, hint text
}

// Error returns the problem and the hint, with the names of Config's fields.
func (e *ConfigError) Error() string {
	problem, hint := e.Explain(func(field string) string { return "Config." + field })
	if hint == "" {
		return problem
	}
	return problem + ": " + hint
}

// Unwrap returns e.Err.
func (e *ConfigError) Unwrap() error { return e.Err }

// Explain says what is wrong and how to fix it, in the terms of a program's own settings: name
// translates each field that is mentioned.  The hint may be empty.
func (e *ConfigError) Explain(name func(field string) string) (problem, hint string) {
	if e.problem.format == "" {
		return fmt.Sprintf("%s: %v", name(e.Field), e.Err), e.hint.render(name)
	}
	return e.problem.render(name), e.hint.render(name)
}

// field is the name of a field of [Config], as an argument of a text.
type field string

// text is a message that is formatted once the names of its fields are known.
type text struct {
	format string
	args   []any
}

func textf(format string, args ...any) text { return text{format, args} }

func (t text) render(name func(field string) string) string {
	args := slices.Clone(t.args)
	for i, arg := range args {
		if f, ok := arg.(field); ok {
			args[i] = name(string(f))
		}
	}
	return fmt.Sprintf(t.format, args...)
}

// invalid returns the error for a problem with f.
func invalid(f field, problem, hint text) error {
	return &ConfigError{Field: string(f), problem: problem, hint: hint}
}

// badValue returns the error for a value of f that is out of range.
func badValue(f field, value any, hint string, args ...any) error {
	if s, ok := value.(string); ok {
		value = fmt.Sprintf("%q", s)
	}
	return invalid(f, textf("%s is %v", f, value), textf(hint, args...))
}
