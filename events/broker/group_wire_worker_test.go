package broker_test

import (
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// wireWorker calls the node's methods itself, and so does nothing that a test does not ask for.
type wireWorker struct {
	jobs
	proxy   *core.Proxy
	group   string
	options map[string]any
	session struct {
		Key, Group string
		Held       []byte
	}
}

// wireJob is a delivery.
type wireJob struct {
	fsm.Event
	attempt int
	lost    uint64
}

func (j wireJob) hold() []byte {
	return protocol.AppendHolds(nil, []protocol.Hold{{Offset: j.Number, Attempt: j.attempt, Left: time.Hour}})
}

func (j wireJob) ranges() []byte {
	return protocol.AppendRanges(nil, []fsm.Range{{First: j.Number, Last: j.Number}})
}

// join returns a worker of a group of the topic "t". The test must close its proxy.
func (j jobs) join(group string, options map[string]any) *wireWorker {
	j.Helper()
	w := &wireWorker{jobs: j, group: group, proxy: core.NewProxy(nodeURI, core.ProxyOptions{Dial: j.net.Dial})}
	w.options = map[string]any{"from": 1, "ack_wait": 30, "tries": 0, "receipts": true, "attempts": true}
	maps.Copy(w.options, options)
	w.open()
	j.Cleanup(func() { w.proxy.Close() })
	return w
}

// open opens the subscription, and claims a job if there is one. It reports whether that is retained.
func (w *wireWorker) open(claimed ...wireJob) bool {
	w.Helper()
	held := []byte{}
	w.options["group"], w.options["left"], w.options["running"] = w.session.Group, w.session.Key, nil
	for _, job := range claimed {
		held, w.options["running"] = job.ranges(), job.hold()
	}
	w.must(w.proxy.Call(w.Context(), "open_subscription", &w.session, "t", w.group, w.options, held))
	return len(w.session.Held) > 0
}

// poll returns up to most jobs, or none after the time. It sends no receipts.
func (w *wireWorker) poll(most int, within time.Duration) (list []wireJob) {
	w.Helper()
	for end := time.Now().Add(within); len(list) == 0 && time.Now().Before(end); {
		var answer []byte
		w.must(w.proxy.Call(w.Context(), "next_events", &answer, w.session.Key, most, []byte{}, min(time.Until(end).Seconds(), 5), []byte{}))
		r := varint.NewReader(answer, protocol.ErrMalformed)
		if protocol.NextStatus(r.Byte()) == protocol.NextGone {
			w.open()
			continue
		}
		_, notes := protocol.ParseNotes(r)
		attempts := protocol.ParseAttempts(r)
		for i, e := range w.parse(r.Rest()) {
			list = append(list, wireJob{Event: e, lost: notes[e.Number].Lost})
			if i < len(attempts) {
				list[i].attempt = attempts[i]
			}
		}
	}
	return list
}

// get returns the next job, which must be that attempt of that offset, and must come within a second
// of a time from now. It confirms the receipt.
func (w *wireWorker) get(offset uint64, attempt int, after time.Duration) wireJob {
	w.Helper()
	start := time.Now()
	list := w.poll(1, after+time.Second)
	if len(list) == 0 {
		w.Fatalf("got no job within %v, want attempt %d of %d", after+time.Second, attempt, offset)
	}
	job := list[0]
	if took := time.Since(start); job.Number != offset || job.attempt != attempt || took < after-time.Second {
		w.Fatalf("got attempt %d of job %d after %v, want attempt %d of %d after %v", job.attempt, job.Number, took, attempt, offset, after)
	}
	w.must(w.proxy.Call(w.Context(), "confirm_receipt", nil, w.session.Key, job.ranges()))
	return job
}

func (w *wireWorker) wantNone(within time.Duration) {
	w.Helper()
	if list := w.poll(1, within); len(list) > 0 {
		w.Fatalf("got job %d, want none within %v", list[0].Number, within)
	}
}

func (w *wireWorker) ack(job wireJob) error {
	return w.proxy.Call(w.Context(), "ack_events", nil, "t", w.group, job.ranges(), w.session.Group)
}

func (w *wireWorker) retry(job wireJob, delay time.Duration, cause string) error {
	return w.proxy.Call(w.Context(), "retry_events", nil, "t", w.group, job.hold(), delay.Seconds(), cause, w.session.Group)
}

func (w *wireWorker) reject(job wireJob, cause string) error {
	return w.proxy.Call(w.Context(), "reject_events", nil, "t", w.group, job.hold(), cause, w.session.Group)
}

func (j jobs) call(method string, out any, args ...any) error {
	node := core.NewProxy(nodeURI, core.ProxyOptions{Dial: j.net.Dial})
	defer node.Close()
	return node.Call(j.Context(), method, out, args...)
}

// store publishes a job for each delay, and returns how many were new. If the id is not empty, it is also
// the key and the message.
func (j jobs) store(id string, delays ...time.Duration) (stored int, err error) {
	var encoded []byte
	serializer, _ := python.SerializerByName(protocol.DefaultSerializer)
	for range delays {
		encoded, _ = protocol.AppendNewEvent(encoded, id, id, serializer, id)
	}
	var reply []int
	if err := j.call("store_events", &reply, "t", 0, encoded, protocol.AppendDelays(nil, delays)); err != nil {
		return 0, err
	}
	return reply[1], nil
}

func (j jobs) publish(id string, delays ...time.Duration) {
	j.Helper()
	_, err := j.store(id, delays...)
	j.must(err)
}

func (j jobs) parse(records []byte) (list []fsm.Event) {
	j.Helper()
	for len(records) > 0 {
		e, n, err := fsm.ParseEvent(records)
		if n == 0 {
			j.Fatalf("malformed record: %v", err)
		}
		list, records = append(list, e), records[n:]
	}
	return list
}

// wantCounts compares the pending jobs, the waiting ones and the dead letters of the first group.
func (j jobs) wantCounts(want string) {
	j.Helper()
	var status map[string]any
	j.must(j.call("topic_status", &status, "t"))
	group := status["subscriptions"].([]any)[0].(map[string]any)
	if got := fmt.Sprintf("%d pending, %d waiting, %d dead", group["pending"], group["waiting"], group["dead_letters"]); got != want {
		j.Errorf("got %s, want %s", got, want)
	}
}

func (j jobs) wantCode(err error, want fsm.Code) {
	j.Helper()
	e, ok := errors.AsType[*python.Exception](err)
	if !ok || e.Attributes[protocol.CodeAttribute] != int64(want) {
		j.Errorf("got %v, want the code %d", err, want)
	}
}

func (j jobs) apply(c fsm.Command) {
	j.Helper()
	if r, err := j.state.Apply(j.Context(), c); err != nil || r.Code != fsm.OK {
		j.Fatalf("command of kind %d: code %d, %v", c.Kind, r.Code, err)
	}
}

// atFormat applies commands as an old release did at its log format, and then raises the format again.
func (j jobs) atFormat(format uint8, commands ...fsm.Command) {
	j.Helper()
	j.must(j.state.LowerFormat())
	j.apply(fsm.Command{Kind: fsm.KindSetFormat, Format: format})
	for _, c := range commands {
		j.apply(c)
	}
	j.apply(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format})
}
