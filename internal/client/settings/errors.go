package settings

// Kind is the kind of an [Error], from which the command line derives its exit code.
type Kind int

// The kinds.
const (
	Invalid  Kind = iota // a bad value, or a file that cannot be used
	Damaged              // the file of contexts cannot be parsed
	NotFound             // there is no such context
)

// Error is a mistake in the settings.
type Error struct {
	Kind Kind
	Err  error
	Hint string // what to do; may be empty
}

func (e *Error) Error() string {
	if e.Hint == "" {
		return e.Err.Error()
	}
	return e.Err.Error() + ": " + e.Hint
}

func (e *Error) Unwrap() error { return e.Err }

func invalid(err error, hint string) error { return &Error{Invalid, err, hint} }
