package gateway

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// request is a parsed HTTP request for an object.
type request struct {
	object, method string
	key            string
	oneway         bool
	timeout        time.Duration
	format         format
	correlationID  [16]byte

	texts  map[string][]string // arguments from the query or a form, by name
	empty  map[string]bool     // names that had an empty value there
	args   []any               // positional arguments from JSON
	kwargs python.Kwargs       // keyword arguments from JSON
}

// readQuery reads a query string.  Parameters that begin with "$" are for the gateway, and the
// others are arguments.
func (c *request) readQuery(query string) error {
	values, empty, err := parseQuery(query)
	if err != nil {
		return badRequest("parameters: %v", err)
	}
	if c.texts == nil {
		c.texts = make(map[string][]string, len(values))
		c.empty = make(map[string]bool)
	}
	for _, name := range empty {
		if !strings.HasPrefix(name, "$") {
			c.empty[name] = true
		}
	}
	for name, texts := range values {
		if !strings.HasPrefix(name, "$") {
			c.texts[name] = append(c.texts[name], texts...)
			continue
		}
		if len(texts) > 1 {
			return badRequest("%s is given twice", name)
		}
		if err := c.readOwn(name, texts[0]); err != nil {
			return err
		}
	}
	return nil
}

// readOwn reads a parameter that is for the gateway.
func (c *request) readOwn(name, text string) (err error) {
	switch name {
	case "$key":
		c.key = text
	case "$timeout":
		return c.readTimeout(name, text)
	case "$format":
		var known bool
		c.format, known = formatNamed(text)
		if !known {
			return badRequest("$format is %q, want %s", text, formatNames())
		}
	case "$args", "$kwargs":
		value, err := argumentsFromJSON([]byte(text))
		if err != nil {
			return badRequest("%s: %v", name, err)
		}
		return c.readArguments(strings.TrimPrefix(name, "$"), value)
	default:
		return badRequest("unknown parameter %s: there are $args, $kwargs, $format, $timeout and $key", name)
	}
	return nil
}

// readTimeout parses a timeout, which can only shorten the gateway's.
func (c *request) readTimeout(name, text string) error {
	seconds, err := strconv.ParseFloat(text, 64)
	if err != nil || !(seconds > 0) {
		return badRequest("%s is %q, want a number of seconds", name, text)
	}
	if seconds < c.timeout.Seconds() {
		c.timeout = time.Duration(seconds * float64(time.Second))
	}
	return nil
}

// readHeader reads what headers say about the call.
func (c *request) readHeader(h http.Header) error {
	c.oneway = slices.Contains(strings.Split(h.Get("X-Pyro-Options"), ","), "oneway")
	if c.format == asDefault {
		c.format = accepted(h.Get("Accept"))
	}
	if text := h.Get("X-Pyro-Timeout"); text != "" {
		return c.readTimeout("X-Pyro-Timeout", text)
	}
	return nil
}

// readArguments adds positional or keyword arguments.
func (c *request) readArguments(kind string, value any) error {
	switch {
	case kind != "args" && kind != "kwargs":
		return errBody()
	case value == nil:
	case kind == "args":
		args, ok := python.Sequence(value)
		if !ok {
			return badRequest("args: want a list")
		}
		if c.args != nil {
			return badRequest("args are given twice")
		}
		c.args = args
	default:
		kwargs, ok := python.TextItems(value)
		if !ok {
			return badRequest("kwargs: want an object")
		}
		for name, arg := range kwargs {
			if err := c.addKeyword(name, arg); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *request) addKeyword(name string, arg any) error {
	if _, twice := c.kwargs[name]; twice {
		return badRequest("%s is given twice", name)
	}
	if c.kwargs == nil {
		c.kwargs = make(python.Kwargs)
	}
	c.kwargs[name] = arg
	return nil
}

// arguments returns the arguments of the call, with the keyword arguments last.  s is nil if the
// server does not publish the method's signature.
func (c *request) arguments(s *signature) ([]any, error) {
	if s != nil {
		c.keepEmptyStrings(s)
	}
	args, named := s.bind(slices.Clip(c.args), c.texts)
	for name, arg := range named {
		if err := c.addKeyword(name, arg); err != nil {
			return nil, err
		}
	}
	if len(c.kwargs) > 0 {
		args = append(args, c.kwargs)
	}
	return args, nil
}

// isOnlyEmpty reports whether a name had an empty value, and is not given otherwise.
func (c *request) isOnlyEmpty(name string) bool {
	_, isText := c.texts[name]
	_, isKeyword := c.kwargs[name]
	return c.empty[name] && !isText && !isKeyword
}

// keepEmptyStrings gives the string parameters their empty values.  For a parameter of another type,
// the empty field of a form is an argument that is not given.
func (c *request) keepEmptyStrings(s *signature) {
	for i, p := range s.params {
		isPositional := i < len(c.args)
		if kind, _ := splitHint(p.hint); kind == "str" && !isPositional && c.isOnlyEmpty(p.name) {
			c.texts[p.name] = []string{""}
		}
	}
}

// textArguments is the annotation that names the keyword arguments that were given as text.  A server of
// the Python package converts them by the method's hints, which it does not publish.
const textArguments = "PCTX"

// emptyArguments is the annotation that names the parameters that were left out for being empty.  A
// server of the Python package passes "" to those that are hinted str.  Other servers ignore it.
const emptyArguments = "PCEM"

// withTextArguments returns the context for a call of a method without a known signature.
func (c *request) withTextArguments(ctx context.Context) (context.Context, error) {
	ctx, err := withNames(ctx, textArguments, slices.Sorted(maps.Keys(c.texts)))
	if err != nil {
		return nil, err
	}
	empty := slices.DeleteFunc(slices.Sorted(maps.Keys(c.empty)), func(name string) bool { return !c.isOnlyEmpty(name) })
	return withNames(ctx, emptyArguments, empty)
}

// withNames adds an annotation with a JSON list of names, unless there are none.
func withNames(ctx context.Context, annotation string, names []string) (context.Context, error) {
	if len(names) == 0 {
		return ctx, nil
	}
	list, err := toJSON(names)
	if err != nil {
		return nil, err
	}
	return core.WithAnnotation(ctx, annotation, list), nil
}

// correlationID returns the id that a client gives to a call, or a new one.
func correlationID(text string) (id [16]byte, err error) {
	if text == "" {
		rand.Read(id[:]) // never fails
		id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
		return id, nil
	}
	// Accept the same spellings as Python's uuid.UUID.
	digits := strings.NewReplacer("urn:", "", "uuid:", "").Replace(text)
	digits = strings.ReplaceAll(strings.Trim(digits, "{}"), "-", "")
	if n, err := hex.Decode(id[:], []byte(digits[:min(len(digits), 32)])); err != nil || n != 16 || len(digits) != 32 {
		return id, python.ValueError.New("badly formed hexadecimal UUID string")
	}
	return id, nil
}

func formatID(id [16]byte) string {
	text := hex.EncodeToString(id[:])
	return strings.Join([]string{text[:8], text[8:12], text[12:16], text[16:20], text[20:]}, "-")
}
