package console_test

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
)

// bursts is a topic that has a burst of events every few seconds.
type bursts struct {
	console.Events
	sizes []int
}

func (b bursts) Listen(ctx context.Context, _ string, subscribed func(), heard func(console.Event)) error {
	subscribed()
	for _, size := range b.sizes {
		for range size {
			heard(console.Event{Text: "x"})
		}
		time.Sleep(2500 * time.Millisecond)
	}
	<-ctx.Done()
	return nil
}

func TestDroppedEventsAreCountedWithoutALaterOne(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		p := n.Serve(console.Options{Events: bursts{sizes: []int{50, 20, 21}}})
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		w := httptest.NewRecorder()
		p.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/topic/live?name=chat", nil))
		got := w.Body.String()
		if strings.Count(got, "data: {") != 60 || strings.Count(got, "missed") != 2 ||
			!strings.Contains(got, "event: missed\ndata: 30\n") || !strings.HasSuffix(got, "event: missed\ndata: 1\n\n") {
			t.Errorf("got\n%s", got)
		}
	})
}

func TestDurableTopicInAnotherSpelling(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		n.Do(fsm.Command{Kind: fsm.KindPutTopic, Name: "reports"}, fsm.Command{Kind: fsm.KindAppend, Name: "reports", Events: make([]fsm.NewEvent, 3)})
		p := n.Serve(console.Options{Events: &speaker{events: []console.Event{{Number: 3, Text: "third"}}}})
		wantText(t, p, "/topic?name=Reports", "3 events are retained", "third 2 earlier events are not shown")
	})
}
