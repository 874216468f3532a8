package gateway

import (
	"bytes"
	"errors"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// bodyTimeout bounds how long a client may take to send the body of a request.
const bodyTimeout = 30 * time.Second

const formMedia = "application/x-www-form-urlencoded"

var errMedia = &refusal{http.StatusUnsupportedMediaType, "Error 415: the Content-Type of the body has to be application/json or " + formMedia}

// readBody reads the arguments in the body of a request.
func (c *request) readBody(w http.ResponseWriter, r *http.Request, limit int64) error {
	body, err := receive(w, r, limit)
	if err != nil || len(body) == 0 {
		return err
	}
	media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if media != "" && media != formats[asJSON].media && media != formMedia {
		return errMedia
	}
	if body, err = textfile.Decode(body); err != nil {
		return badRequest("body: %v", err)
	}
	// curl -d and Python's urllib label every body as a form.  No field's name begins with a brace or
	// a bracket, so such a body is JSON.
	switch text := bytes.TrimSpace(body); {
	case len(text) == 0:
		return nil
	case media == formats[asJSON].media || text[0] == '{' || text[0] == '[':
		return c.readJSON(body)
	case bytes.HasPrefix(text, []byte("'{")):
		return badRequest("body: the shell has left quotes around the JSON: put it into a file, and send that")
	case media == formMedia:
		return c.readForm(strings.Trim(string(body), "\n"))
	}
	return errMedia
}

// receive returns the body of a request.
func receive(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	if r.Body == nil || r.Body == http.NoBody {
		return nil, nil
	}
	control := http.NewResponseController(w)
	control.SetReadDeadline(time.Now().Add(bodyTimeout)) // the ResponseWriter of a test may not support deadlines
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	control.SetReadDeadline(time.Time{})
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, &refusal{http.StatusRequestEntityTooLarge, "Error 413: the body has more than " + strconv.FormatInt(limit, 10) + " bytes"}
	}
	if err != nil {
		return nil, badRequest("body: %v", err)
	}
	return body, nil
}

// readForm reads fields that look like parameters.  Text without a name is refused, since dropping
// it would run the method with its defaults.
func (c *request) readForm(form string) error {
	for field := range strings.SplitSeq(form, "&") {
		if field != "" && !strings.Contains(field, "=") {
			return badRequest(`body: want a form, name=value&name=value, or JSON, {"args": [...], "kwargs": {...}}`)
		}
	}
	return c.readQuery(form)
}

// readJSON reads {"args": [], "kwargs": {}}.
func (c *request) readJSON(body []byte) error {
	value, err := argumentsFromJSON(body)
	if err != nil {
		return badRequest("body: %v", err)
	}
	if _, isObject := python.TextItems(value); !isObject {
		return errBody()
	}
	items, _ := value.(python.Dict) // a Dict reveals duplicate keys; {} is not a Dict
	for _, item := range items {
		name, _ := item.Key.(string) // JSON has no other keys
		if err := c.readArguments(name, item.Value); err != nil {
			return err
		}
	}
	return nil
}

func errBody() error { return badRequest(`body: want {"args": [...], "kwargs": {...}}`) }
