package gateway

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// refusal is an HTTP error, with the status and the text of the response.
type refusal struct {
	status int
	text   string
}

func (r *refusal) Error() string { return r.text }

var errNotFound = &refusal{http.StatusNotFound, "Error 404: Not Found"}

func badRequest(format string, args ...any) error {
	return &refusal{http.StatusBadRequest, "Error 400: " + fmt.Sprintf(format, args...)}
}

// unauthorized returns the refusal for an error of [Options].Authorize.  A node that does not know
// the ACL yet has denied nothing, so its client should try again.
func unauthorized(err error) error {
	isUndecided := core.OutcomeOf(err) == core.CallNotExecuted && errors.Is(err, python.CommunicationError)
	if isUndecided {
		return &refusal{http.StatusServiceUnavailable, err.Error()}
	}
	return &refusal{http.StatusForbidden, "403 Forbidden - " + err.Error()}
}

// refuse answers a request that is not served.
func refuse(w http.ResponseWriter, err error) {
	status := http.StatusInternalServerError
	if r, ok := errors.AsType[*refusal](err); ok {
		status = r.status
	}
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	sendText(w, status, err.Error())
}

func sendText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	w.WriteHeader(status)
	w.Write([]byte(text)) // the client may have gone
}
