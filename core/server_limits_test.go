package core

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// nameClients lets everybody in, under the name in the handshake.
func nameClients(ctx context.Context, handshake any) (any, error) {
	name, _ := handshake.(string)
	SetPrincipal(ctx, name)
	return nil, nil
}

// TestMemoryPerClient has a client send requests through many connections that together are larger
// than what it may have.  Those beyond that are read when others have ended, and other clients do
// not notice.
func TestMemoryPerClient(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, opts := range map[string]ProxyOptions{
		"shared connections":    {},
		"plain connections":     {Plain: true},
		"compressed and plain":  {Plain: true, Compress: true},
		"compressed and shared": {Compress: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const size = 400 << 10
			inBubble(t, DaemonOptions{MaxMemoryPerClient: 3 * size, MaxMessageBytes: size + 1000, ValidateHandshake: nameClients}, func(t *testing.T, ln *pipeListener, a *account, uri python.URI) {
				text := strings.Repeat("pyro", size/4)
				var done atomic.Int32
				var calls sync.WaitGroup
				call := func(who string) {
					opts := opts
					opts.Dial, opts.Handshake, opts.SilenceTimeout = ln.dial, who, time.Second
					p := NewProxy(uri, opts)
					t.Cleanup(func() { p.Close() })
					calls.Go(func() {
						var got string
						if err := p.Call(t.Context(), "block", &got, text); err != nil || got != text {
							t.Errorf("%s: got %d bytes, %v", who, len(got), err)
						}
						done.Add(1)
					})
				}
				for range 10 {
					call("joe")
				}
				synctest.Wait()
				time.Sleep(time.Minute)
				if n := len(a.entered); n < 1 || n > 3 {
					t.Errorf("%d calls run with the memory for 3", n)
				}
				before := len(a.entered)
				call("ann")
				time.Sleep(time.Minute)
				if len(a.entered) != before+1 {
					t.Error("another client has to wait, too")
				}
				close(a.release)
				calls.Wait()
				if done.Load() != 11 {
					t.Errorf("%d calls have ended, want all 11", done.Load())
				}
			})
		})
	}
}

// TestCallsPerClient has a client begin more calls through multiplexed connections than it may.
// The others are refused.
func TestCallsPerClient(t *testing.T) {
	t.Parallel()
	inBubble(t, DaemonOptions{MaxCallsPerClient: 5, ValidateHandshake: nameClients}, func(t *testing.T, ln *pipeListener, a *account, uri python.URI) {
		var calls sync.WaitGroup
		var refused atomic.Int32
		call := func(who string, n int) {
			p := NewProxy(uri, ProxyOptions{Dial: ln.dial, Handshake: who, SilenceTimeout: time.Second})
			t.Cleanup(func() { p.Close() })
			for range n {
				calls.Go(func() {
					err := p.Call(t.Context(), "block", nil, who)
					if OutcomeOf(err) == CallNotExecuted && errcode.Of(err) == errcode.Overloaded {
						refused.Add(1)
					} else if err != nil {
						t.Errorf("%s: %v", who, err)
					}
				})
			}
		}
		for range 3 {
			call("joe", 10)
			time.Sleep(time.Minute)
		}
		// The first long call of each connection was not known to be one.
		if n := len(a.entered); n < 5 || n > 5+3 {
			t.Errorf("%d calls run at once, want 5, and one more for each connection", n)
		}
		before := len(a.entered)
		if got := int(refused.Load()); got != 30-before {
			t.Errorf("%d calls were refused, want %d", got, 30-before)
		}
		call("ann", 1)
		time.Sleep(time.Minute)
		if len(a.entered) != before+1 {
			t.Error("another client is refused, too")
		}
		close(a.release)
		calls.Wait()
	})
}

// TestLimitsAfterAborts has clients of one host go in the midst of all kinds of messages and calls.
// All that they had of its memory and calls is there for the next one.
func TestLimitsAfterAborts(t *testing.T) {
	t.Parallel()
	const limit = 1 << 20
	d := serve(t, DaemonOptions{MaxMemoryPerClient: limit, MaxCallsPerClient: 3, MaxMessageBytes: 2 * limit})
	uri, err := d.Register("account", &account{balance: map[string]int{}}, accountOptions())
	if err != nil {
		t.Fatal(err)
	}
	stay := connectRaw(t, d, "account") // so that the daemon does not forget the client

	text := strings.Repeat("pyro", limit/8)
	request := func(flags uint16, method string, args ...any) []byte {
		payload := stay.request(python.Request{Object: "account", Method: method, Args: args, Kwargs: noKwargs})
		if flags&wire.FlagCompressed != 0 {
			payload = compress(t, payload)
		}
		b := madeFrame(t, wire.Header{Type: wire.MsgInvoke, Serializer: msgpackID, Flags: flags &^ wire.FlagCompressed, Seq: 7}, nil, string(payload))
		b[9] |= byte(flags & wire.FlagCompressed)
		return b
	}
	whole := request(0, "echo", text)
	compressed := request(wire.FlagCompressed, "echo", text)
	rubbish := append(compressed[:wire.HeaderBytes:wire.HeaderBytes], strings.Repeat("x", len(compressed)-wire.HeaderBytes)...)
	kinds := []struct {
		message  []byte
		answered bool
	}{
		{whole[:wire.HeaderBytes], false},
		{whole[:len(whole)/2], false},
		{whole, true},
		{compressed[:len(compressed)/2], false},
		{compressed, true},
		{rubbish, true}, // by the end of the connection
		{request(0, "nothing", text), true},
		{request(0, "panic", text), true},
		{request(0, "echo", strings.Repeat(text, 5)), true}, // too large
		{request(wire.FlagOneway, "echo", text), false},
		{request(wire.FlagBatch, "<batch>", []any{"echo", []any{text}, noKwargs}, []any{"fail", []any{"", text}, noKwargs}), true},
		{slices.Concat(whole, compressed, whole), true},
	}
	var aborted sync.WaitGroup
	for _, kind := range kinds {
		for i := range max(tier.Samples(20), 4) { // four ways to connect and abort
			connect := connectRaw
			if i%4 < 2 {
				connect = func(t testing.TB, d *Daemon, object string) *rawClient { return connectPacked(t, d, object).rawClient }
			}
			c := connect(t, d, "account")
			aborted.Go(func() {
				_, _ = c.nc.Write(kind.message) // the daemon may end the connection meanwhile
				if kind.answered && i%2 == 0 {
					_, _ = c.nc.Read(make([]byte, 1))
				}
				c.nc.Close()
			})
		}
	}
	aborted.Wait()

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for _, plain := range []bool{false, true} {
		p := NewProxy(uri, ProxyOptions{Plain: plain})
		var got string
		if err := p.Call(ctx, "echo", &got, text+text+text); err != nil || len(got) != 3*len(text) {
			t.Errorf("a request that takes all the memory: got %d bytes, %v", len(got), err)
		}
		p.Close()
	}
}
