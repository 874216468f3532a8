package core

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// serveDirect serves one method that is run without boxing, and returns proxies of both kinds for
// it.
func serveDirect(t *testing.T, run func(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error) (*Daemon, map[string]*Proxy) {
	t.Helper()
	d := serve(t, DaemonOptions{})
	uri, err := d.Register("o", &expose.Servant{Methods: []expose.Method{{Name: "run", Direct: run}}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	proxies := map[string]*Proxy{"shared": NewProxy(uri, ProxyOptions{}), "plain": NewProxy(uri, ProxyOptions{Plain: true, Serializer: "msgpack"})}
	for _, p := range proxies {
		t.Cleanup(func() { p.Close() })
	}
	return d, proxies
}

// A connection that knows a method does not call it any more when the object has been replaced, or
// is gone.
func TestDirectMethodReplaced(t *testing.T) {
	t.Parallel()
	answer := func(text string) func(context.Context, *expose.Decoder, *expose.Encoder) error {
		return func(_ context.Context, _ *expose.Decoder, result *expose.Encoder) error {
			result.String(text)
			return nil
		}
	}
	d, proxies := serveDirect(t, answer("first"))
	check := func(want string) {
		t.Helper()
		for kind, p := range proxies {
			for range 2 {
				var got string
				if err := p.Call(t.Context(), "run", &got); err != nil || got != want {
					t.Errorf("%s: got %q, %v, want %q", kind, got, err, want)
				}
			}
		}
	}
	check("first")
	if _, err := d.Register("o", &expose.Servant{Methods: []expose.Method{{Name: "run", Direct: answer("second")}}}, expose.Options{Force: true}); err != nil {
		t.Fatal(err)
	}
	check("second")
	d.Unregister("o")
	for kind, p := range proxies {
		if err := p.Call(t.Context(), "run", nil); err == nil {
			t.Errorf("%s: an object that is gone answered", kind)
		}
	}
}

// The context that a method keeps has ended with its return if its caller's time was bounded,
// whether somebody asked before or not.
func TestKeptContext(t *testing.T) {
	t.Parallel()
	for _, asked := range []bool{false, true} {
		t.Run(fmt.Sprint("asked ", asked), func(t *testing.T) {
			t.Parallel()
			kept := make(chan context.Context, 1)
			_, proxies := serveDirect(t, func(ctx context.Context, _ *expose.Decoder, result *expose.Encoder) error {
				if asked && ctx.Err() != nil {
					t.Error("a context ended before its method")
				}
				kept <- ctx
				return nil
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			p := proxies["shared"] // the deadline travels
			if err := p.Call(ctx, "run", nil); err != nil {
				t.Fatal(err)
			}
			got := <-kept
			if _, bounded := got.Deadline(); !bounded {
				t.Error("no deadline")
			}
			select {
			case <-got.Done():
			default:
				t.Error("it goes on")
			}
			if first, second := CallInfoFrom(got), CallInfoFrom(got); got.Err() == nil || first != second {
				t.Error("no error, or not the same call")
			}
		})
	}
}

// A oneway call without a correlation id gets one when somebody asks, always the same; one that its
// caller gave stays, whatever it is.
func TestCorrelationIDOfOneway(t *testing.T) {
	t.Parallel()
	type ids struct{ info, calls [16]byte }
	got := make(chan ids, 1)
	infoFirst := true
	_, proxies := serveDirect(t, func(ctx context.Context, _ *expose.Decoder, _ *expose.Encoder) error {
		var i ids
		if infoFirst {
			i.info = CallInfoFrom(ctx).CorrelationID
		}
		i.calls = callMetaFrom(ctx).CorrelationID
		i.info = CallInfoFrom(ctx).CorrelationID
		infoFirst = !infoFirst
		got <- i
		return nil
	})
	p := proxies["shared"]
	oneway := func(ctx context.Context) ids {
		t.Helper()
		call := NewInvocation("run")
		defer call.Free()
		call.Oneway()
		if err := p.Invoke(ctx, call); err != nil {
			t.Fatal(err)
		}
		return <-got
	}
	seen := make(map[[16]byte]bool)
	for range 4 {
		i := oneway(t.Context())
		if i.info != i.calls || i.info == [16]byte{} || seen[i.info] {
			t.Errorf("got %x, and %x for the calls of the method", i.info, i.calls)
		}
		seen[i.info] = true
	}
	for _, id := range [][16]byte{{}, {1, 2, 3}} {
		if i := oneway(WithCorrelationID(t.Context(), id)); i.info != id || i.calls != id {
			t.Errorf("got %x and %x, want %x", i.info, i.calls, id)
		}
	}
}

// Oneway calls have correlation ids of their own, also if their contexts are asked only afterwards.
func TestOnewayCallsShareNoCorrelationID(t *testing.T) {
	t.Parallel()
	const calls = 8
	contexts := make(chan context.Context, calls)
	_, proxies := serveDirect(t, func(ctx context.Context, _ *expose.Decoder, _ *expose.Encoder) error {
		contexts <- ctx
		return nil
	})
	var all []context.Context
	for range calls {
		if err := proxies["shared"].CallOneway(context.Background(), "run"); err != nil {
			t.Fatal(err)
		}
		all = append(all, within(t, contexts))
	}
	ids := make(map[[16]byte]bool)
	for _, ctx := range all {
		ids[CallInfoFrom(ctx).CorrelationID] = true
	}
	if len(ids) != calls {
		t.Errorf("%d calls have %d correlation ids", calls, len(ids))
	}
}

// Annotations arrive, and those of the reply come back, however the call travels: in a packed
// message, in one of its own, or on a plain connection.
func TestRequestAnnotation(t *testing.T) {
	t.Parallel()
	if _, ok := RequestAnnotation(t.Context(), "NOTE"); ok || IsServed(t.Context()) || CallerName(t.Context()) != "" {
		t.Error("got an annotation, or a call, outside of a call")
	}
	_, proxies := serveDirect(t, func(ctx context.Context, _ *expose.Decoder, result *expose.Encoder) error {
		if !IsServed(ctx) {
			t.Error("a method is not in a call")
		}
		note, ok := RequestAnnotation(ctx, "NOTE")
		if data, known := CallInfoFrom(ctx).Annotations["NOTE"]; string(data) != note || known != ok {
			t.Errorf("got %.20q, %t, but CallInfo has %.20q, %t", note, ok, data, known)
		}
		if got, want := CallerName(ctx), CallInfoFrom(ctx).Peer.String(); got != want {
			t.Errorf("got the caller %q, want %q", got, want)
		}
		if note == "answer" {
			AnnotateReply(ctx, "BACK", []byte("yes"))
		}
		result.String(fmt.Sprint(note, ok))
		return nil
	})
	for kind, p := range proxies {
		var reply Annotations
		for _, note := range []string{"answer", "", strings.Repeat("x", 20<<10), "none"} {
			ctx, want := WithReplyAnnotations(t.Context(), &reply), "false"
			if note != "none" {
				ctx, want = WithAnnotations(ctx, Annotations{"AAAA": {1}, "NOTE": []byte(note)}), note+"true"
			}
			var got string
			if err := p.Call(ctx, "run", &got); err != nil || got != want {
				t.Errorf("%s: got %.20q, %v, want %.20q", kind, got, err, want)
			}
			if _, ok := reply["BACK"]; ok != (note == "answer") {
				t.Errorf("%s, %.20q: the reply has %q", kind, note, reply)
			}
		}
	}
}

func TestDirectCallKeepsItsDeadline(t *testing.T) {
	check := func(t *testing.T) {
		const wait, rounding = 5 * time.Second, 2 * time.Millisecond
		var call directCall
		earliest := time.Now().Add(wait)
		call.setDeadline(wait)
		latest := time.Now().Add(wait + rounding)

		got := call.deadline()
		if !call.bounded() || got.Before(earliest) || got.After(latest) {
			t.Errorf("got the deadline %v, want one from %v to %v", got, earliest, latest)
		}
	}
	t.Run("real time", check)
	t.Run("simulated time", func(t *testing.T) { synctest.Test(t, check) })
}
