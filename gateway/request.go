package gateway

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// bodyTimeout bounds how long a client may take to send the body of a request.
const bodyTimeout = 30 * time.Second

// request is what somebody asks of an object.
type request struct {
	object, method string
	key            string
	oneway         bool
	timeout        time.Duration
	format         format

	texts  map[string][]string // arguments from the address or a form, by name
	args   []any               // from JSON
	kwargs python.Kwargs       // likewise
}

// readQuery reads the parameters in the address.  Those that begin with "$" are for the gateway,
// the others are arguments.
func (c *request) readQuery(query string) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return badRequest("parameters: %v", err)
	}
	if c.texts == nil {
		c.texts = make(map[string][]string, len(values))
	}
	for name, texts := range values {
		// Pyro5's gateway drops empty values, which makes the empty fields of a form arguments that
		// are not given.
		texts = slices.DeleteFunc(texts, func(text string) bool { return text == "" })
		if len(texts) == 0 {
			continue
		}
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
		if c.format, known = formatNamed(text); !known {
			return badRequest("$format is %q, want %s", text, formatNames())
		}
	case "$args", "$kwargs":
		value, err := fromJSON([]byte(text))
		if err != nil {
			return badRequest("%s: %v", name, err)
		}
		return c.readArguments(strings.TrimPrefix(name, "$"), value)
	default:
		return badRequest("unknown parameter %s: there are $args, $kwargs, $format, $timeout and $key", name)
	}
	return nil
}

// readTimeout takes a time that is shorter than the gateway's.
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

// readBody reads the arguments in the body of a POST.
func (c *request) readBody(w http.ResponseWriter, r *http.Request, limit int64) error {
	if r.Method != http.MethodPost {
		return nil
	}
	control := http.NewResponseController(w)
	control.SetReadDeadline(time.Now().Add(bodyTimeout)) // a writer of tests may have none
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	control.SetReadDeadline(time.Time{})
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return &refusal{http.StatusRequestEntityTooLarge, "Error 413: the body has more than " + strconv.FormatInt(limit, 10) + " bytes"}
	}
	if err != nil {
		return badRequest("body: %v", err)
	}
	if len(body) == 0 {
		return nil
	}
	media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch media {
	case "application/json":
		return c.readJSON(body)
	case "application/x-www-form-urlencoded":
		return c.readQuery(string(body)) // the fields of a form look like parameters
	}
	return &refusal{http.StatusUnsupportedMediaType, "Error 415: the body has to be application/json or application/x-www-form-urlencoded"}
}

// readJSON reads {"args": [], "kwargs": {}}.
func (c *request) readJSON(body []byte) error {
	value, err := fromJSON(body)
	if err != nil {
		return badRequest("body: %v", err)
	}
	items, ok := python.TextItems(value)
	if !ok {
		return errBody()
	}
	for name, value := range items {
		if err := c.readArguments(name, value); err != nil {
			return err
		}
	}
	return nil
}

func errBody() error { return badRequest(`body: want {"args": [...], "kwargs": {...}}`) }

// readArguments adds positional or keyword arguments.
func (c *request) readArguments(kind string, value any) error {
	if value == nil {
		return nil
	}
	switch kind {
	case "args":
		args, ok := python.Sequence(value)
		if !ok {
			return badRequest("args: want a list")
		}
		if c.args != nil {
			return badRequest("args are given twice")
		}
		c.args = args
	case "kwargs":
		kwargs, ok := python.TextItems(value)
		if !ok {
			return badRequest("kwargs: want an object")
		}
		for name, arg := range kwargs {
			if err := c.addKeyword(name, arg); err != nil {
				return err
			}
		}
	default:
		return errBody()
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
// server does not tell how the method is called.
func (c *request) arguments(s *signature) ([]any, error) {
	args := slices.Clip(c.args)
	args, named := s.bind(args, c.texts)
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

// correlationID returns the id that a client gives to a call, or a new one.
func correlationID(text string) (id [16]byte, err error) {
	if text == "" {
		rand.Read(id[:]) // which never fails
		id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
		return id, nil
	}
	// As Python's uuid.UUID takes it.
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
