package wire

import (
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/cgroup"
)

// defaultPollTime is how long to poll if the program has set no PollTime, while pace allows it.
const defaultPollTime = 50 * time.Microsecond

// hasCPUQuota reports whether a cgroup keeps the process from using all its processors.  Polling
// would spend the quota, and the kernel would then stop the process for the rest of each period.
var hasCPUQuota = sync.OnceValue(func() bool {
	return cgroup.Cores(os.DirFS("/")) < float64(runtime.NumCPU())
})

// Poll busy-polls for a moment if the buffer is empty, and PollTime allows it.
func (rb *Buffer) Poll() {
	if d := rb.nextPoll(); d > 0 {
		rb.Add(rb.poller.wait(rb.Room(), d))
	}
}

// nextPoll counts a wait, and returns for how long to poll in it, or 0.
func (rb *Buffer) nextPoll() time.Duration {
	d := rb.PollTime
	if d < 0 || rb.Buffered() > 0 {
		return 0
	}
	if d == 0 {
		if !rb.pace.count() || hasCPUQuota() {
			return 0
		}
		d = defaultPollTime
	}
	if rb.poller == nil {
		rb.poller = newPoller(rb.src)
	}
	if !rb.poller.isDue() {
		return 0
	}
	return d
}

// EndPolling unmutes the socket (see poller).  The buffer does that itself before each blocking
// read.  Call it before other code reads from a socket that was polled.
func (rb *Buffer) EndPolling() {
	if rb.poller != nil {
		rb.poller.unmute()
	}
}

// FillAfter calls send, and then polls or reads once, see [socket.Reader.ReadAfter].  It needs UseSocket.
func (rb *Buffer) FillAfter(send func()) error {
	if d := rb.nextPoll(); d > 0 {
		send()
		send = nil
		if n := rb.poller.wait(rb.Room(), d); n > 0 {
			rb.Add(n)
			return nil
		}
	}
	rb.EndPolling()
	n, err := rb.fast.ReadAfter(send, rb.Room())
	rb.Add(n)
	return err
}
