package console

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

type deadlineRecorder struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (r *deadlineRecorder) SetWriteDeadline(deadline time.Time) error {
	r.deadline = deadline
	return nil
}

func TestIdleStreamHasNoWriteDeadline(t *testing.T) {
	t.Parallel()
	w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	out := stream{w, http.NewResponseController(w)}
	if err := out.send(": hello\n\n"); err != nil || !w.deadline.IsZero() {
		t.Errorf("got %v, and the deadline %v", err, w.deadline)
	}
}
