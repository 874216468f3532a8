package traceback

import (
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// IsUnknownObject reports whether a stock server says that it does not have the called object.  The
// same exception may come from a nested call that the method made; then the traceback passes
// through Pyro5's client.  Without a traceback the result is false.
func IsUnknownObject(e *python.Exception) bool {
	// A stock server sends no code, so its text is the only signal.
	return e.Class == python.DaemonError && e.Text() == "unknown object" && len(e.Traceback) > 0 &&
		!slices.ContainsFunc(e.Traceback, func(line string) bool { return strings.Contains(line, "_pyroInvoke") })
}

// IsUnreadRequest reports whether a stock server raised e while it decoded the request.  The
// outermost frame of the traceback is the server's own, and its source line shows whether it was
// decoding, running the method, or encoding the result.  Servers of the Python package show the same
// line, so their call of loadsCall in _server/_dispatch.py is a part of the protocol.
func IsUnreadRequest(e *python.Exception) bool {
	start := 0 // first line of the last traceback; earlier ones belong to chained exceptions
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
