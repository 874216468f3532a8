package python

import (
	"errors"
	"testing"
)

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

// An error may quote a file name or input in any encoding.  Its exception is sent all the same.
func TestExceptionWithInvalidText(t *testing.T) {
	t.Parallel()
	traced := ValueError.New("caf\xe9")
	traced.Traceback = []string{traced.Error()}
	for _, s := range []Serializer{Serpent{}, Marshal{}, JSON{}, Msgpack{}} {
		for class, raised := range map[ExceptionClass]error{RuntimeError: errors.New("caf\xe9"), ValueError: traced} {
			payload, err := s.AppendValue(nil, raised)
			if err != nil {
				t.Errorf("%T, %s: %v", s, class, err)
				continue
			}
			value, err := s.ParseValue(payload)
			if e, ok := value.(*Exception); !ok || e.Class != class || e.Text() != "caf\uFFFD" {
				t.Errorf("%T, %s: got %v, %v", s, class, value, err)
			}
		}
	}
	if traced.Text() != "caf\xe9" {
		t.Errorf("the exception was changed to %q", traced.Text())
	}
}
