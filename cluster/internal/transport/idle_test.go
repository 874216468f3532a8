package transport

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		late := make(chan error)
		go func() {
			for range 2 {
				time.Sleep(time.Hour) // between requests
				for range 10 {
					far.Write([]byte{1})
					time.Sleep(900 * time.Millisecond) // slow, but never idle for a second
				}
				far.Read(make([]byte, 1))
			}
			far.Write([]byte{1})
			time.Sleep(time.Minute)
			_, err := far.Write([]byte{1})
			late <- err
		}()
		conn, request := idleServer(near, time.Second), make([]byte, 10)
		for range 2 {
			if _, err := io.ReadFull(conn, request); err != nil {
				t.Fatalf("slow request: %v", err)
			}
			conn.Write([]byte{0})
		}
		if _, err := io.ReadFull(conn, request); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("stalled request: got %v, want %v", err, os.ErrDeadlineExceeded)
		}
		if err := <-late; err == nil {
			t.Error("the rest of the stalled request was accepted")
		}
	})
}

func TestIdleClient(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name           string
		deadline, want time.Duration
		taken          int // bytes that the peer takes, one each 30 s, before it hangs
	}{
		{"near deadline stays", time.Second, time.Second, 0},
		{"far deadline", time.Hour, time.Minute, 0},
		{"progress counts", 2 * time.Minute, 6 * time.Minute, 10},
	} {
		for op, do := range map[string]func(net.Conn, []byte) (int, error){"read": net.Conn.Read, "write": net.Conn.Write} {
			t.Run(test.name+"/"+op, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					near, far := net.Pipe()
					go func() {
						for range test.taken {
							time.Sleep(30 * time.Second)
							far.Read(make([]byte, 1))
						}
					}()
					conn, start := idleClient(near, time.Minute), time.Now()
					conn.SetDeadline(start.Add(test.deadline))
					for range test.taken {
						if _, err := conn.Write([]byte{1}); err != nil {
							t.Fatal(err)
						}
					}
					_, err := do(conn, []byte{1})
					if took := time.Since(start); !errors.Is(err, os.ErrDeadlineExceeded) || took != test.want {
						t.Errorf("got %v after %v, want a timeout after %v", err, took, test.want)
					}
				})
			})
		}
	}
}
