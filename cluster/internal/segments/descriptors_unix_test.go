//go:build unix

package segments

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// An error of these calls stops the node.  The test is not parallel: the limit is the process's.
func TestOutOfDescriptorsForAMoment(t *testing.T) {
	var usual syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &usual); err != nil {
		t.Fatal(err)
	}
	limit := func(l syscall.Rlimit) {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
			t.Error(err)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		defer limit(usual)
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
		for i, call := range []func() error{
			func() error { n.publish("t", 1, 1, 10); return nil },
			n.files.Sync,
			func() error { return n.files.Compare(n.state.View()) },
			func() error { n.files.miss(ID{1, 1}, Span{0, 1}); return n.files.Save() },
		} {
			limit(syscall.Rlimit{Max: usual.Max})
			time.AfterFunc(time.Second, func() { limit(usual) })
			if err := call(); err != nil {
				t.Fatalf("call %d: %v", i, err)
			}
		}
		n.want("t", 1, 1, 10)
	})
}
