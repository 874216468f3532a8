package python

import "testing"

// TestExceptionClasses reads the names under which Python sends exceptions, and those that Python
// cannot be sent.
func TestExceptionClasses(t *testing.T) {
	t.Parallel()
	for sent, want := range map[string]ExceptionClass{
		"builtins.ValueError":      ValueError,
		"exceptions.ValueError":    ValueError,
		"ValueError":               ValueError,
		"NamingError":              NamingError,
		"Pyro5.errors.NamingError": NamingError,
		"sqlite3.OperationalError": "sqlite3.OperationalError",
		"struct.error":             "struct.error",
		"mine.MyError":             "mine.MyError",
	} {
		if got := exceptionClass(sent); got != want {
			t.Errorf("%s: read as %s, want %s", sent, got, want)
		}
	}
	for class, want := range map[ExceptionClass]ExceptionClass{
		"":                       RuntimeError,
		NamingError:              NamingError,
		"Pyro5.errors.Unheardof": PyroError,
		"builtins.KeyError":      KeyError,
		"mine.MyError":           "mine.MyError",
	} {
		if got := ExceptionOf(class.New("x")).Class; got != want {
			t.Errorf("%s: sent as %s, want %s", class, got, want)
		}
	}
}
