package transport

import (
	"bufio"
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// An answer that comes byte by byte, with a timeout after each, is received whole.
func TestLineReceivesAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		l := NewLine(t.Context(), here)
		defer l.Close()
		go l.Send(7, []byte("question"))
		if f, err := readFrame(bufio.NewReader(there)); err != nil || f.Kind != 7 || string(f.Body) != "question" {
			t.Fatalf("the request: got %+v, %v", f, err)
		}
		answer := append(appendHeader(nil, 3, 0, 9), "yes"...)
		for i := range answer {
			if _, _, err := l.Receive(time.Now().Add(time.Second)); err != ErrNotYet {
				t.Fatalf("after %d bytes: got %v, want %v", i, err, ErrNotYet)
			}
			go there.Write(answer[i : i+1])
		}
		if kind, body, err := l.Receive(time.Now().Add(time.Second)); kind != 9 || string(body) != "yes" || err != nil {
			t.Errorf("got %d, %q, %v", kind, body, err)
		}
		go there.Write(appendHeader(nil, maxAnswer, 0, 0))
		if _, _, err := l.Receive(time.Now().Add(time.Second)); !errors.Is(err, ErrProtocol) {
			t.Errorf("an answer that is too long: got %v, want %v", err, ErrProtocol)
		}
	})
}

func TestLineEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := net.Pipe()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, _, err := NewLine(ctx, here).Receive(time.Now().Add(time.Hour)); err == nil || err == ErrNotYet {
			t.Errorf("got %v, want that the connection is closed", err)
		}
	})
}
