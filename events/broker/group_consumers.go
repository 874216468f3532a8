package broker

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// An [fsm.Cursor] has one callback: the latest. The list of all callbacks and the timeout are
// documents of the cluster:
//
//	subscription/CREATED/callback/URI   "REVISION SERIALIZER", with the subscriber as its actor
//	subscription/CREATED/timeout        a duration
//
// CREATED is [fsm.Cursor].Created. Each callback has its own document, so that workers that start at
// the same time do not overwrite each other. REVISION makes every subscribe a change.
const subscriptionDocuments = "subscription/"

func isSubscriptionDocument(name string) bool { return strings.HasPrefix(name, subscriptionDocuments) }

func documentsOf(x *fsm.Cursor) string {
	return subscriptionDocuments + strconv.FormatUint(x.Created, 10) + "/"
}

func consumerPrefix(x *fsm.Cursor) string  { return documentsOf(x) + "callback/" }
func timeoutDocument(x *fsm.Cursor) string { return documentsOf(x) + "timeout" }

// consumer is a callback of a durable subscription.
type consumer struct {
	uri, serializer string
	by              string // actor whose permissions it has
	document        string // empty if only the cursor has the callback
	modified        uint64 // revision of the document
}

// consumersOf returns the callbacks that share a subscription.
func consumersOf(v *fsm.View, x *fsm.Cursor) (all []consumer) {
	if x.Callback == "" {
		return nil
	}
	latest, prefix := consumer{uri: x.Callback, serializer: x.Serializer, by: x.By}, consumerPrefix(x)
	for d := range v.Documents(prefix) {
		_, serializer, _ := strings.Cut(d.Text, " ")
		if uri := d.Name[len(prefix):]; uri != latest.uri {
			all = append(all, consumer{uri, serializer, d.Actor, d.Name, d.Modified})
		}
	}
	return append(all, latest)
}

// timeoutOf returns how long a push consumer waits for a call; zero means no limit.
func timeoutOf(v *fsm.View, x *fsm.Cursor) (timeout time.Duration) {
	if d, ok := v.Document(timeoutDocument(x)); ok {
		timeout, _ = time.ParseDuration(d.Text)
	}
	return timeout
}

// addConsumer adds a callback to a subscription that exists, and sets the timeout unless it is nil.
func (cs *cursors) addConsumer(ctx context.Context, id cursorID, sub fsm.Subscriber, timeout *time.Duration) error {
	view, err := cs.cluster.View(ctx)
	if err != nil {
		return unavailable(err)
	}
	t, _ := view.Topic(id.topic)
	x, ok := t.Cursor(id.name)
	if !ok {
		return protocol.Refusal(id.topic, fsm.Result{Code: fsm.UnknownCursor})
	}
	by := cs.auth.Who(ctx)
	if timeout != nil && *timeout != timeoutOf(view, &x) {
		if _, err := cs.run(ctx, fsm.Command{Kind: fsm.KindPutDocument, Actor: by, Name: timeoutDocument(&x), Settings: timeout.String()}); err != nil {
			return err
		}
	}
	return cs.putConsumer(ctx, view, &x, consumer{uri: sub.URI, serializer: sub.Serializer, by: by})
}

// preserveConsumer writes a document for the cursor's callback before another one replaces it.
//
// Stored data: a callback that subscribed under release 0.2 has none.
func (cs *cursors) preserveConsumer(ctx context.Context, v *fsm.View, x *fsm.Cursor) error {
	if _, ok := v.Document(consumerPrefix(x) + x.Callback); ok || x.Callback == "" {
		return nil
	}
	return cs.putConsumer(ctx, v, x, consumer{uri: x.Callback, serializer: x.Serializer, by: x.By})
}

func (cs *cursors) putConsumer(ctx context.Context, v *fsm.View, x *fsm.Cursor, l consumer) error {
	_, err := cs.run(ctx, fsm.Command{Kind: fsm.KindPutDocument, Actor: l.by, Name: consumerPrefix(x) + l.uri, Settings: fmt.Sprint(v.Revision(), " ", l.serializer)})
	return err
}

// removeConsumer removes a callback that has a document, unless it has subscribed again.
func (cs *cursors) removeConsumer(ctx context.Context, l consumer) error {
	_, err := cs.run(ctx, fsm.Command{Kind: fsm.KindPutDocument, Actor: cs.self, Name: l.document, Expect: l.modified})
	return err
}

// sweepDocuments has the leader remove the documents of subscriptions that are gone.
func (cs *cursors) sweepDocuments() {
	if !cs.isRunning() || !cs.cluster.IsLeader() {
		return
	}
	v := cs.cluster.LocalView()
	alive := map[string]bool{}
	for t := range v.Topics("") {
		for x := range t.Cursors() {
			if x.Callback != "" {
				alive[documentsOf(&x)] = true
			}
		}
	}
	var orphans []string
	for d := range v.Documents(subscriptionDocuments) {
		created, _, _ := strings.Cut(d.Name[len(subscriptionDocuments):], "/")
		if !alive[subscriptionDocuments+created+"/"] {
			orphans = append(orphans, d.Name)
		}
	}
	cs.wg.Go(func() { // the caller must not wait for a quorum
		ctx, cancel := context.WithTimeout(cs.ctx, sweepPoll)
		defer cancel()
		for _, name := range orphans {
			if _, err := cs.run(ctx, fsm.Command{Kind: fsm.KindPutDocument, Actor: cs.self, Name: name}); err != nil {
				return // the next sweep removes the rest
			}
		}
	})
}
