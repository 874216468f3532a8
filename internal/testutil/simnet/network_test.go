package simnet

import (
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestFaults(t *testing.T) {
	path := Path{"127.0.0.1", "127.0.0.2"}
	for _, test := range []struct {
		name        string
		fault       func(n *Network, writer *Process)
		after       bool   // the fault follows the write
		early, late string // what arrives within a second, and in the hour after that
		err         error  // what ends the reading
	}{
		{"none", func(*Network, *Process) {}, false, "ping", "", nil},
		{"cut", func(n *Network, _ *Process) { time.AfterFunc(time.Minute, n.Cut(path)) }, true, "", "ping", nil},
		{"cut the other way", func(n *Network, _ *Process) { n.Cut(Path{path.To, path.From}) }, false, "ping", "", nil},
		{"two cuts, one healed", func(n *Network, _ *Process) { n.Cut(path); n.Cut(path)() }, false, "", "", os.ErrDeadlineExceeded},
		{"delay", func(n *Network, _ *Process) { n.Delay(time.Minute, path) }, false, "", "ping", nil},
		{"stall", func(n *Network, _ *Process) { n.Stall(time.Minute, path) }, true, "", "ping", nil},
		{"trap", func(n *Network, _ *Process) { n.Set(Trap{[]Path{path}, "in", 0.5, time.Minute, nil}) }, false, "pi", "ng", nil},
		{"trap for another message", func(n *Network, _ *Process) { n.Set(Trap{[]Path{path}, "on", 0.5, time.Minute, nil}) }, false, "ping", "", nil},
		{"forget", func(n *Network, _ *Process) { n.Forget(path) }, false, "", "", os.ErrDeadlineExceeded},
		{"reset", func(n *Network, _ *Process) { n.Reset(path) }, true, "", "", syscall.ECONNRESET},
		{"kill", func(_ *Network, p *Process) { p.Kill() }, true, "ping", "", nil},
		{"vanish", func(_ *Network, p *Process) { p.Vanish() }, true, "", "", os.ErrDeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := New(1, time.Millisecond)
			writer, address := n.Start(path.From), path.To+":1"
			if _, err := writer.Dial(t.Context(), "tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Fatalf("dial without a listener: got %v, want a refusal", err)
			}
			ln, err1 := n.Start(path.To).Listen(t.Context(), address)
			out, err2 := writer.Dial(t.Context(), "tcp", address)
			if err := errors.Join(err1, err2); err != nil {
				t.Fatal(err)
			}
			in, _ := ln.Accept()
			if !test.after {
				test.fault(n, writer)
			}
			io.WriteString(out, "ping")
			if test.after {
				test.fault(n, writer)
			}
			out.Close()
			in.SetDeadline(time.Now().Add(time.Second))
			early, _ := io.ReadAll(in)
			in.SetDeadline(time.Now().Add(time.Hour))
			late, err := io.ReadAll(in)
			if string(early) != test.early || string(late) != test.late || !errors.Is(err, test.err) {
				t.Errorf("%s: got %q, %q, %v, want %q, %q, %v", test.name, early, late, err, test.early, test.late, test.err)
			}
		})
	}
}
