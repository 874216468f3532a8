package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// writeTimeout bounds how long a client may take to read a result, or an item of a stream.
const writeTimeout = 30 * time.Second

const jsonMedia = "application/json; charset=utf-8" // the same spelling as in Pyro5's gateway

// send writes a complete response.
func send(w http.ResponseWriter, status int, media string, body []byte) {
	h := w.Header()
	h.Set("Content-Type", media)
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("Cache-Control", "no-store") // the next call may have another result
	http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout))
	w.WriteHeader(status)
	w.Write(body) // the client may have gone
}

// sendJSON sends value as JSON, with status 200.
func sendJSON(w http.ResponseWriter, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	send(w, http.StatusOK, jsonMedia, body)
	return nil
}

// sendError writes the response for a request that has failed.
func sendError(w http.ResponseWriter, err error) {
	if _, refused := errors.AsType[*refusal](err); refused {
		refuse(w, err)
		return
	}
	status, e := failure(err)
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	send(w, status, jsonMedia, exceptionJSON(e))
}

// failure returns the HTTP status for the error of a call, and the exception for the response's
// body.
//
// An exception from the object or the name server has status 500, as in Pyro5's gateway.  If there
// was no reply, the exception has the attribute "outcome": "not executed" or "unknown".
func failure(err error) (status int, e *python.Exception) {
	call, unanswered := errors.AsType[*failover.CallError](err)
	_, broken := errors.AsType[*core.TransportError](err) // an item stream fails without a CallError
	broken = broken || errors.Is(err, core.ErrClosed)     // the gateway is shutting down
	switch {
	case !unanswered && !broken, unanswered && call.Attempts == 0 && errors.Is(err, python.NamingError):
		return http.StatusInternalServerError, python.ExceptionOf(err)
	case errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, failover.ErrUnreachable):
		return http.StatusGatewayTimeout, withOutcome(python.TimeoutError, err)
	case core.OutcomeOf(err) == core.CallNotExecuted:
		return http.StatusServiceUnavailable, withOutcome(python.CommunicationError, err)
	}
	return http.StatusBadGateway, withOutcome(python.ConnectionClosedError, err)
}

func withOutcome(class python.ExceptionClass, err error) *python.Exception {
	e := class.New("%v", err)
	e.Attributes = map[string]any{"outcome": core.OutcomeOf(err).String()}
	return e
}
