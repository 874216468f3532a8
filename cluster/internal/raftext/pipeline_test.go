package raftext

import (
	"errors"
	"io"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const idlePeriod = 250 * time.Millisecond

func leader(commit func() (index, term uint64)) leaderState {
	return leaderState{Commit: commit, End: new(LogEnd), IdlePeriod: idlePeriod}
}

// TestPipelineEndsWhenRefused sends as raft does after it has stopped taking answers because a
// follower refused: that must fail soon.
func TestPipelineEndsWhenRefused(t *testing.T) {
	t.Parallel()
	remote, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, time.Minute, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()
	local, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, time.Minute, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer local.Close()
	stop := make(chan struct{})
	answering := make(chan struct{})
	go func() {
		defer close(answering)
		for n := 0; ; n++ {
			select {
			case rpc := <-remote.Consumer():
				rpc.Respond(&raft.AppendEntriesResponse{Success: n == 0}, nil)
			case <-stop:
				return
			}
		}
	}()
	defer func() { close(stop); <-answering }()

	inner, err := local.AppendEntriesPipeline("remote", remote.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	p := newPipeline(inner, leader(nil), func(*raft.AppendEntriesRequest) error { return nil })
	defer p.Close()
	send := func() error {
		_, err := p.AppendEntries(&raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
		return err
	}
	for _, success := range []bool{true, false} {
		if err := send(); err != nil {
			t.Fatal(err)
		}
		if f := <-p.Consumer(); f.Error() != nil || f.Response().Success != success {
			t.Fatalf("answer: %+v, %v; want success %t", f.Response(), f.Error(), success)
		}
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for range 10 {
			if err := send(); err != nil {
				t.Errorf("a send after a refusal: %v", err)
			}
		}
	}()
	select {
	case <-sent:
	case <-time.After(30 * time.Second):
		t.Error("a send after a refusal waits for ever")
		inner.Close()
		<-sent
	}
}

// brokenPipeline sends nothing.
type brokenPipeline struct{ raft.AppendPipeline }

func (brokenPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	return nil, raft.ErrPipelineShutdown
}
func (brokenPipeline) Consumer() <-chan raft.AppendFuture { return nil }
func (brokenPipeline) Close() error                       { return nil }

// TestPipelineUnsent: raft logs an error of AppendEntries with a field that it does not lock, so a
// refusal takes its place.
func TestPipelineUnsent(t *testing.T) {
	t.Parallel()
	p := newPipeline(brokenPipeline{}, leader(nil), func(*raft.AppendEntriesRequest) error { t.Error("counts as accepted"); return nil })
	defer p.Close()
	req := &raft.AppendEntriesRequest{Term: 7}
	for range 3 {
		if _, err := p.AppendEntries(req, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
	}
	f := <-p.Consumer()
	if f.Request() != req || f.Response().Success || !errors.Is(f.Error(), raft.ErrPipelineShutdown) {
		t.Errorf("got the answer %+v to %+v, %v; want a refusal", f.Response(), f.Request(), f.Error())
	}
}

func TestLargeRequestIsSentInParts(t *testing.T) {
	t.Parallel()
	const half = maxAppendBytes / 2
	for _, tt := range []struct{ sizes, want []int }{
		{nil, []int{0}},
		{[]int{10, 10}, []int{2}},
		{[]int{half, half}, []int{2}},
		{[]int{half, half, 1, 1}, []int{2, 2}},
		{[]int{3 * half, 1}, []int{1, 1}},
		{[]int{1, 3 * half, half, half, 1}, []int{1, 1, 2, 1}},
	} {
		req := raft.AppendEntriesRequest{PrevLogEntry: 7, PrevLogTerm: 7}
		for i, n := range tt.sizes {
			req.Entries = append(req.Entries, &raft.Log{Index: uint64(8 + i), Term: uint64(8 + i), Data: make([]byte, n)})
		}
		follower := &willingPipeline{}
		p := newPipeline(follower, leader(nil), nil)
		p.AppendEntries(&req, new(raft.AppendEntriesResponse))
		p.Close()
		var got []int
		last := uint64(7)
		for _, part := range follower.sent {
			if part.PrevLogEntry != last || part.PrevLogTerm != last {
				t.Errorf("entries of %v bytes: a part follows entry %d of term %d, want %d", tt.sizes, part.PrevLogEntry, part.PrevLogTerm, last)
			}
			got, last = append(got, len(part.Entries)), last+uint64(len(part.Entries))
		}
		if !slices.Equal(got, tt.want) || len(req.Entries) != len(tt.sizes) {
			t.Errorf("entries of %v bytes: got parts of %v entries, want %v", tt.sizes, got, tt.want)
		}
	}
}

// willingPipeline is a follower that accepts each request when the test says so.
type willingPipeline struct {
	mu      sync.Mutex
	sent    []raft.AppendEntriesRequest
	answers chan raft.AppendFuture
}

type acceptance struct{ failedRequest }

func (*acceptance) Response() *raft.AppendEntriesResponse {
	return &raft.AppendEntriesResponse{Success: true}
}

func (w *willingPipeline) AppendEntries(req *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent = append(w.sent, *req)
	return &acceptance{failedRequest{req: req}}, nil
}

func (w *willingPipeline) Consumer() <-chan raft.AppendFuture { return w.answers }
func (w *willingPipeline) Close() error                       { return nil }

func TestAcceptanceThatDoesNotCount(t *testing.T) {
	t.Parallel()
	follower, full := &willingPipeline{answers: make(chan raft.AppendFuture)}, errors.New("disk full")
	p := newPipeline(follower, leader(nil), func(*raft.AppendEntriesRequest) error { return full })
	defer p.Close()
	sent, _ := p.AppendEntries(&raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 1}}}, nil)
	follower.answers <- sent
	if f := <-p.Consumer(); f.Response().Success || f.Error() != full {
		t.Errorf("got the answer %+v, %v; want a refusal", f.Response(), f.Error())
	}
}

// While an answer waits for the leader's disk, later ones are taken, and all come in their order.
func TestAnswersAreHeld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		follower, disk := &willingPipeline{answers: make(chan raft.AppendFuture)}, make(chan error)
		p := newPipeline(follower, leader(nil), func(*raft.AppendEntriesRequest) error { return <-disk })
		defer p.Close()
		var sent []raft.AppendFuture
		for range maxHeld {
			f, _ := p.AppendEntries(&raft.AppendEntriesRequest{}, nil)
			follower.answers <- f
			sent = append(sent, f)
		}
		close(disk)
		for i, want := range sent {
			if <-p.Consumer() != want {
				t.Fatalf("answer %d is to another request", i)
			}
		}
	})
}

func TestFollowerIsToldOfCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var index, term atomic.Uint64
		follower := &willingPipeline{answers: make(chan raft.AppendFuture)}
		p := newPipeline(follower, leader(func() (uint64, uint64) { return index.Load(), term.Load() }), func(*raft.AppendEntriesRequest) error { return nil })
		defer p.Close()
		send := func(entry uint64) raft.AppendFuture {
			f, _ := p.AppendEntries(&raft.AppendEntriesRequest{
				Term: 3, PrevLogEntry: entry - 1, PrevLogTerm: 2, LeaderCommitIndex: index.Load(), Entries: []*raft.Log{{Index: entry, Term: 3}},
			}, nil)
			return f
		}
		accept := func(f raft.AppendFuture) { follower.answers <- f; <-p.Consumer() }
		// check compares the requests without entries since the last check.
		check := func(when string, want ...raft.AppendEntriesRequest) {
			t.Helper()
			time.Sleep(10 * sendCommitAfter) // within the bubble
			follower.mu.Lock()
			defer follower.mu.Unlock()
			got := slices.DeleteFunc(follower.sent, func(r raft.AppendEntriesRequest) bool { return r.Entries != nil })
			if follower.sent = nil; len(got) != len(want) || len(want) > 0 && !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, want %+v", when, got, want)
			}
		}
		term.Store(3)
		index.Store(9)
		accept(send(10))
		check("before the commit")
		index.Store(10)
		check("after the commit", raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 10, PrevLogTerm: 3, LeaderCommitIndex: 10})

		first, second := send(11), send(12)
		accept(first)
		index.Store(11)
		check("while an entry is on its way")
		accept(second)
		index.Store(12)
		third := send(13)
		check("when an entry has taken the commit along")

		term.Store(4)
		index.Store(13)
		accept(third)
		check("in a later term")
	})
}

func TestIdleFollowerGetsLess(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const every = 25 * time.Millisecond
		follower := &willingPipeline{}
		p := newPipeline(follower, leader(nil), nil)
		defer p.Close()
		for _, step := range []struct {
			name    string
			entries []*raft.Log // what the step's first request carries
			commit  uint64
			want    time.Duration // between requests
		}{
			{"at first", nil, 0, every},
			{"idle", nil, 0, idlePeriod},
			{"after an entry", []*raft.Log{{Index: 1}}, 0, every},
			{"idle again", nil, 0, idlePeriod},
			{"after a commit", nil, 1, every},
		} {
			follower.sent = nil
			for end := time.Now().Add(IdleAfter); time.Now().Before(end); {
				p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, Entries: step.entries, LeaderCommitIndex: step.commit}, nil)
				step.entries = nil
				time.Sleep(every) // within the bubble
			}
			// The last request of an idle step waits beyond the end of the step.
			if got, want := len(follower.sent), int(IdleAfter/step.want); got != want && got != want+1 {
				t.Errorf("%s: got %d requests, want %d", step.name, got, want)
			}
		}
	})
}

// Raft's goroutine waits in an idle pipeline, and must not be kept from anything by that.
func TestRestEndsAtOnce(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		before bool // it happens before raft's request comes
		happen func(p *pipeline, stop chan struct{})
	}{
		{"an entry", false, func(p *pipeline, _ chan struct{}) { p.leader.End.Set(8) }},
		{"an entry that raft has not seen yet", true, func(p *pipeline, _ chan struct{}) { p.leader.End.Set(8) }},
		{"it is stirred", false, func(p *pipeline, _ chan struct{}) { p.leader.End.Wake() }},
		{"the node stops", false, func(_ *pipeline, stop chan struct{}) { close(stop) }},
		{"the pipeline is closed", false, func(p *pipeline, _ chan struct{}) { p.Close() }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				follower, l, stop := &willingPipeline{}, leader(nil), make(chan struct{})
				l.Stop = stop
				l.End.Set(7)
				p := newPipeline(follower, l, nil)
				defer p.Close()
				req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 7, LeaderCommitIndex: 7}
				p.AppendEntries(req, nil)
				time.Sleep(2 * IdleAfter) // within the bubble
				want := time.Duration(0)
				if tt.before {
					tt.happen(p, stop)
				} else {
					want = idlePeriod / 10
					time.AfterFunc(want, func() { tt.happen(p, stop) })
				}
				began := time.Now()
				p.AppendEntries(req, nil)
				if got := time.Since(began); got != want {
					t.Errorf("waited for %v, want %v", got, want)
				}
			})
		})
	}
}
