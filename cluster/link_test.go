package cluster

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
	l := newLink(near, &handshakeReply{}, time.Minute, time.Minute)
	go l.Run()
	answer := make(chan struct{})
	go requestServer(time.Minute, func(ctx context.Context, _ requestKind, body []byte) ([]byte, error) {
		<-answer
		return body, nil
	}).Serve(t.Context(), far)
	patient := make(chan error)
	go func() {
		_, err := l.call(t.Context(), requestApply, []byte("patient"), nil)
		patient <- err
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := l.call(ctx, requestApply, []byte("impatient"), nil); !errors.Is(err, errLost) {
		t.Errorf("impatient caller: got %v, want errLost", err)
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
		l := newLink(near, &handshakeReply{}, time.Second, time.Second)
		go l.Run()
		go io.Copy(io.Discard, far)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		start := time.Now()
		if _, err := l.call(ctx, requestApply, nil, nil); !errors.Is(err, errLost) {
			t.Errorf("got %v, want errLost", err)
		}
		<-l.Done()
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("the connection ended after %v", took)
		}
	})
}
