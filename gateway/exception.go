package gateway

import (
	"context"
	"encoding/hex"
	"errors"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
)

// libraryMark is the attribute by which a Python server marks the exception of a library.  Its
// message may quote a command line or a statement, and was not written for HTTP clients.
const libraryMark = "_pyroLibrary"

// maxLoggedBytes bounds a traceback in the log, since its message may quote a whole request.
const maxLoggedBytes = 16 << 10

// exceptionJSON returns an exception in Pyro's form, with the parts that an HTTP client may see.
func exceptionJSON(e *python.Exception) []byte {
	e = publicException(e)
	text, err := toJSON(e)
	if err != nil { // an argument of a type that JSON does not have
		text, _ = toJSON(e.Class.New("%s", e.Text()))
	}
	return jsonext.QuoteNonFinite(text)
}

// publicException returns a copy of e without its traceback, or only its class if it is a library's.
func publicException(e *python.Exception) *python.Exception {
	public := &python.Exception{Class: e.Class}
	if e.Attributes[libraryMark] == nil {
		public.Args, public.Attributes = publicItems(e.Args), publicEntries(e.Attributes)
		delete(public.Attributes, python.TracebackKey) // It is here if it is not a list of lines.
	}
	return public
}

// publicValue applies publicException to the exceptions within a value that was decoded from JSON,
// such as the members of an ExceptionGroup.
func publicValue(value any) any {
	switch value := value.(type) {
	case *python.Exception:
		return publicException(value)
	case []any:
		return publicItems(value)
	case map[string]any:
		return publicEntries(value)
	case python.ClassDict:
		return python.ClassDict{Class: value.Class, Attrs: publicEntries(value.Attrs)}
	}
	return value
}

func publicItems(items []any) []any {
	public := make([]any, len(items))
	for i, item := range items {
		public[i] = publicValue(item)
	}
	return public
}

func publicEntries(entries map[string]any) map[string]any {
	public := make(map[string]any, len(entries))
	for key, value := range entries {
		public[key] = publicValue(value)
	}
	return public
}

// logTraceback logs the traceback of a request's error, which the client does not get.  The client
// finds it by the correlation id of its response.
func (g *Gateway) logTraceback(ctx context.Context, c *request, err error) {
	e, ok := errors.AsType[*python.Exception](err)
	if !ok || len(e.Traceback) == 0 || g.opts.Logger == nil {
		return
	}
	traceback := strings.Join(e.Traceback, "")
	if len(traceback) > maxLoggedBytes { // Both ends matter: causes come first, and the exception last.
		traceback = strings.ToValidUTF8(traceback[:maxLoggedBytes/2]+"\n...\n"+traceback[len(traceback)-maxLoggedBytes/2:], "")
	}
	g.opts.Logger.WarnContext(ctx, "a call through the gateway has raised an exception",
		"object", c.object, "method", c.method, "class", string(e.Class),
		"correlation_id", formatID(c.correlationID), "call_id", hex.EncodeToString(c.correlationID[:]), "traceback", traceback)
}
