package support

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// TestWhoMayRead: a node tells nothing to those who may not administer the cluster, and no secrets
// to those who may.
func TestWhoMayRead(t *testing.T) {
	t.Parallel()
	log, settings := new(Tail), []Setting{{"otlp", "http://me:geheim@collector", "default"}}
	log.Write([]byte("level=INFO token=geheim\n"))
	refusal := errors.New("may not administer the cluster")
	for _, refused := range []error{nil, refusal} {
		asked := 0
		s := Servant(log.Bytes, settings, prometheus.NewRegistry(), func(context.Context) error { asked++; return refused })
		for _, part := range Parts {
			text, err := s.Methods[0].Func(t.Context(), []any{part.Name})
			if err != refused {
				t.Errorf("%s: got error %v, want %v", part.Name, err, refused)
			}
			if data, _ := text.([]byte); refused != nil && data != nil || strings.Contains(string(data), "geheim") {
				t.Errorf("%s, refused %v: got %s", part.Name, refused, data)
			}
		}
		if asked != len(Parts) {
			t.Errorf("asked %d times, want %d", asked, len(Parts))
		}
		if _, err := s.Methods[0].Func(t.Context(), []any{"../secret"}); err == nil {
			t.Error("a part that does not exist: got no error")
		}
	}
}
