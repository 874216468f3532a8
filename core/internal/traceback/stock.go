package traceback

import (
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// IsUnknownObject reports whether a stock server says that it does not have the object.  The same
// exception of a call that the method made itself passed through Pyro5's client there, as its
// traceback tells; without a traceback nothing is known.
func IsUnknownObject(e *python.Exception) bool {
	return e.Class == python.DaemonError && e.Text() == "unknown object" && len(e.Traceback) > 0 &&
		!slices.ContainsFunc(e.Traceback, func(line string) bool { return strings.Contains(line, "_pyroInvoke") })
}

// IsUnreadRequest reports whether a stock server raised e when it read the request.  The line of
// its traceback tells at which the server's own code, whose frame is the outermost, was left: in
// reading, in the method, or in writing the result.
func IsUnreadRequest(e *python.Exception) bool {
	start := 0 // of the last traceback: those before are of exceptions that led to this one
	for i, line := range e.Traceback {
		if strings.Contains(line, "(most recent call last)") {
			start = i + 1
		}
	}
	frames := 0
	for _, line := range e.Traceback[start:] {
		if strings.Contains(line, "File \"") {
			frames++
		}
		if frames > 1 {
			return false
		}
		for _, reads := range []string{"loadsCall(", "deserializeCall(", "__deserializeBlobArgs("} { // Pyro5, Pyro4, both
			if strings.Contains(line, reads) {
				return true
			}
		}
	}
	return false
}
