package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// A caller that is impatient must not cost the others the connection that they share.
func TestImpatientCaller(t *testing.T) {
	t.Parallel()
	near, far := net.Pipe()
	l := newLink(near, &Reply{}, time.Minute, time.Minute, decodeText)
	go l.Run()
	answer := make(chan struct{})
	go testServer(time.Minute, func(ctx context.Context, _ RequestKind, body []byte) ([]byte, error) {
		<-answer
		return body, nil
	}).Serve(t.Context(), far)
	patient := make(chan error)
	go func() {
		_, err := l.Call(t.Context(), someKind, []byte("patient"), nil)
		patient <- err
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := l.Call(ctx, someKind, []byte("impatient"), nil); !errors.Is(err, ErrLost) {
		t.Errorf("impatient caller: got %v, want ErrLost", err)
	}
	close(answer)
	if err := <-patient; err != nil {
		t.Errorf("patient caller: got %v, want an answer", err)
	}
	near.Close()
	<-l.Done()
}

// A connection that the network has forgotten ends also if all callers are impatient.
func TestImpatientCallersOfForgottenLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		l := newLink(near, &Reply{}, time.Second, time.Second, decodeText)
		go l.Run()
		go io.Copy(io.Discard, far)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		start := time.Now()
		if _, err := l.Call(ctx, someKind, nil, nil); !errors.Is(err, ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
		<-l.Done()
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("the connection ended after %v", took)
		}
	})
}

// TestForgottenLink: a connection between nodes that the network has forgotten takes requests and
// never answers.  The calls in flight end early enough to be sent again; a call that takes long
// over a living connection does not.
func TestForgottenLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, forgotten := range []bool{true, false} {
			here, there := net.Pipe()
			l := newLink(here, &Reply{}, time.Second, time.Second, decodeText)
			go l.Run()
			go testServer(time.Second, func(ctx context.Context, kind RequestKind, _ []byte) ([]byte, error) {
				if forgotten || kind != Ping {
					<-ctx.Done()
				}
				return nil, ctx.Err()
			}).Serve(t.Context(), there)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			start := time.Now()
			_, err := l.Call(ctx, someKind, nil, nil)
			if took := time.Since(start); !errors.Is(err, ErrLost) && forgotten || (took < 10*time.Second) != forgotten {
				t.Errorf("call, forgotten %t: got %v after %v", forgotten, err, took)
			}
			cancel()
			here.Close()
			<-l.Done()
		}
	})
}

func testServer(timeout time.Duration, handle func(context.Context, RequestKind, []byte) ([]byte, error)) Server {
	return Server{Timeout: timeout, Handle: handle, Code: func(error) byte { return 1 }, Quick: func(k RequestKind) bool { return k == Ping }}
}

func decodeText(_ byte, text string) error { return errors.New(text) }

const someKind RequestKind = 5
