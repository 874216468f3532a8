package conductor

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/deltas"
)

// desk stands in for a server of the Python package whose calls publish.  Its state is a list of orders,
// each with a number that no other attempt gets.
type desk struct {
	office *office
	host   string
	token  string
	daemon *core.Daemon
	nodes  *core.Proxy

	mu     sync.Mutex
	orders []string
	served bool // it has been given a state
	deltas deltas.Member
	topics []any
	room   int
	events []any
}

// Order takes count orders, and publishes each with that many bytes of padding.
func (d *desk) Order(topic string, count, padding int) error {
	if err := d.checkTopic(topic); err != nil {
		return err
	}
	if hook := d.office.duringCall.Swap(nil); hook != nil {
		(*hook)()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if count*padding > d.room {
		return python.ValueError.New("too many events wait")
	}
	for range count {
		number := strconv.FormatInt(d.office.numbers.Add(1), 10)
		d.orders = append(d.orders, number)
		data := append([]byte{python.Marshal{}.ID()}, number+strings.Repeat(" ", padding)...)
		d.events = append(d.events, python.Tuple{topic, "", "key" + number, data})
	}
	return nil
}

func (d *desk) checkTopic(topic string) error {
	d.mu.Lock()
	granted := slices.Contains(d.topics, any(topic))
	d.mu.Unlock()
	if granted {
		return nil
	}
	d.office.questions.Add(1)
	var room int
	err := d.nodes.Call(d.office.Context(), "may_publish", &room, "desk", d.token, topic)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.room = room
	return err
}

// OrderLater publishes one event with a delay.
func (d *desk) OrderLater(topic string, seconds float64) error {
	if err := d.nodes.Call(d.office.Context(), "may_publish", nil, "desk", d.token, topic, seconds); err != nil {
		return err
	}
	if hook := d.office.duringCall.Swap(nil); hook != nil {
		(*hook)()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.events = append(d.events, python.Tuple{topic, "", "", []byte{python.Marshal{}.ID(), 'N'}, seconds})
	return nil
}

// Smuggle publishes without asking the nodes.
func (d *desk) Smuggle(topic string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.events = append(d.events, python.Tuple{topic, "", "", []byte{python.Marshal{}.ID(), 'N'}})
}

func (d *desk) Orders() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return strings.Join(d.orders, " ")
}

func (d *desk) save() ([]byte, error) {
	return []byte(strings.Join(d.orders, " ") + strings.Repeat(" ", d.office.statePadding)), nil
}

func (d *desk) restore(state []byte) error {
	d.orders = strings.Fields(string(state))
	return nil
}

func (d *desk) PcGetState(ctx context.Context, args ...any) (state any, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(args) > 0 && args[0] == "begin" {
		d.room, d.topics = int(args[1].(int64)), args[2].([]any)
		return nil, nil
	}
	if len(args) == 2 && args[0] == "dump" && args[1] == true && !d.served {
		return false, nil
	}
	if d.office.hasTables {
		state, err = d.deltas.GetState(ctx, args...)
	} else {
		state, err = d.save()
	}
	if _, endsBatch := core.RequestAnnotation(ctx, annotationDelta); !endsBatch {
		return state, err
	}
	events := append([]any{}, d.events...)
	d.events, d.topics = nil, nil
	return []any{state, events, []any{fmt.Sprintf("it has\n%d orders", len(d.orders))}}, err
}

func (d *desk) PcSetState(args ...any) (any, error) {
	time.Sleep(time.Duration(d.office.loadTime.Swap(0)))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.events, d.topics, d.served = nil, nil, true
	if d.office.hasTables {
		return d.deltas.SetState(args...)
	}
	return python.Tuple{0, 0, 0, []any{"it was resynced"}}, d.restore(args[0].([]byte))
}

// deskKind is the shape of the state, which decides what record completes a commit.
type deskKind struct {
	hasTables    bool
	statePadding int
}

var deskKinds = map[string]deskKind{
	"plain":       {},
	"parts":       {statePadding: maxRecordBytes + 1},
	"checkpoints": {statePadding: compactBytes + 1},
	"tables":      {hasTables: true},
}

// office is the object "desk", with the topics "orders" and "other".
type office struct {
	*tills
	deskKind
	desks         map[string]*desk
	served        sync.WaitGroup
	client, admin *core.Proxy
	numbers       atomic.Int64
	questions     atomic.Int64           // calls of may_publish
	loadTime      atomic.Int64           // how long the next state takes to load, as a time.Duration
	duringCall    atomic.Pointer[func()] // runs once, in the next order
}

func withOffice(t *testing.T, kind deskKind, f func(w *office)) {
	inTestbed(t, func(base *testbed) {
		w := &office{tills: &tills{testbed: base}, deskKind: kind, desks: map[string]*desk{}}
		w.client, w.admin = w.proxy("b", "desk"), w.proxy("b", ObjectID)
		defer w.served.Wait()
		defer func() {
			for _, d := range w.desks {
				d.daemon.Close()
			}
		}()
		w.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "orders"})
		w.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "other"})
		w.restart("p")
		w.restart("q")
		time.Sleep(time.Second)
		f(w)
	})
}

func withEachOffice(t *testing.T, f func(w *office)) {
	for name, kind := range deskKinds {
		t.Run(name, func(t *testing.T) { withOffice(t, kind, f) })
	}
}

func (w *office) apply(c fsm.Command) {
	w.Helper()
	if r, err := w.nodes["a"].Apply(w.Context(), c); err != nil || r.Code != fsm.OK {
		w.Fatalf("command of kind %d: code %d, %v", c.Kind, r.Code, err)
	}
}

func (w *office) must(method string, out any, args ...any) {
	w.Helper()
	if err := w.admin.Call(w.Context(), method, out, args...); err != nil {
		w.Fatalf("%s: %v", method, err)
	}
}

// restart starts a server that knows nothing, in place of the one at that host, and lets it join.
func (w *office) restart(host string) {
	w.Helper()
	if old := w.desks[host]; old != nil {
		old.daemon.Close()
		w.apply(fsm.Command{Kind: fsm.KindEndLeases, Names: []string{old.token}})
	}
	d := &desk{office: w, host: host, token: fmt.Sprint(host, w.numbers.Add(1)), nodes: w.proxy("a", ObjectID)}
	d.deltas = deltas.Member{PieceBytes: 100 << 10, Save: d.save, Restore: d.restore}
	var err error
	if d.daemon, err = core.NewDaemon(w.listen(host), core.DaemonOptions{}); err == nil {
		_, err = d.daemon.Register("desk", d, expose.Options{})
	}
	if err != nil {
		w.Fatal(err)
	}
	w.served.Go(func() { d.daemon.Serve(context.Background()) })
	w.desks[host] = d
	w.apply(fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: d.token, TTL: time.Hour}})
	w.must("join", nil, "desk", "PYRO:desk@"+host+":1", d.token, d.token)
}

func (w *office) order(topic string, count, padding int) {
	w.Helper()
	if err := w.client.Call(w.Context(), "order", nil, topic, count, padding); err != nil {
		w.Fatalf("order: %v", err)
	}
}

func (w *office) orders() []string {
	w.Helper()
	var text string
	if err := w.client.Call(w.Context(), "orders", &text); err != nil {
		w.Fatalf("orders: %v", err)
	}
	return strings.Fields(text)
}

// published returns the numbers in a topic, when the relay has had its time.
func (w *office) published(topic string) (numbers []string) {
	w.Helper()
	time.Sleep(time.Second)
	events, _ := w.nodes["a"].ReadEvents(w.Context(), topic, 1, 1<<30)
	for _, e := range events {
		number := strings.TrimSpace(string(e.Data[1:]))
		if e.Key != "key"+number {
			w.Errorf("event %s has the key %q", number, e.Key)
		}
		numbers = append(numbers, number)
	}
	return numbers
}

// checkPublished checks that the topic "orders" has exactly the committed orders, and returns how many.
func (w *office) checkPublished() int {
	w.Helper()
	got, want := w.published("orders"), w.orders()
	if !slices.Equal(got, want) {
		w.Fatalf("the topic has %v, and the state %v", got, want)
	}
	return len(got)
}

func (w *office) status() (s Status) {
	w.Helper()
	time.Sleep(time.Second)
	var text string
	w.must("status", &text, "desk")
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		w.Fatal(err)
	}
	return s
}

// outboxes returns the topics that are outboxes.
func (w *office) outboxes() []fsm.Topic { return slices.Collect(w.state.View().Topics(outboxPrefix)) }

// orderThatWaits commits orders, whose topic is removed during their call.
func (w *office) orderThatWaits(count, padding int) {
	w.Helper()
	w.duringCall.Store(new(func() { w.apply(fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"orders"}}) }))
	w.order("orders", count, padding)
}
