package wire

import (
	"cmp"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/socket"
)

const (
	timeout    = 4  // a poll lasts at most this multiple of PollTime
	slowInRow  = 4  // consecutive waits longer than PollTime that suspend polling
	maxPollGap = 10 // polling is suspended for at most 2^maxPollGap waits
	// A connection stops polling if the process has waited more than fewWaits times since the
	// previous wait of that connection.
	fewWaits = 8
	fewInRow = 4 // consecutive waits within fewWaits after which polling resumes

	muteAfter  = 2       // consecutive successful polls after which the socket is muted
	mutedBytes = 1 << 20 // low-water mark while muted: above most messages, within the kernel's limit
)

// pollers counts the goroutines that are polling.  At most half of the processors may poll.
var pollers atomic.Int32

// waits counts how often any connection of the process was about to wait.
var waits atomic.Uint32

// poller busy-polls a socket for a moment.  When two programs exchange one call at a time, sleeping
// and waking dominates the latency: up to 40 µs on a virtual machine.  It yields the processor
// between polls, since the peer may need the same one.
//
// It backs off exponentially when messages do not arrive in time, but tolerates a few late ones.
// After any delay the peer has gone to sleep and answers once more slowly.  If this side then slept
// too, each would find the other too slow from there on.
//
// While polling works, the socket is muted.  Otherwise every message would needlessly wake the Go
// runtime's network poller, whose thread takes a processor from one of the two programs.  A muted
// socket has a high low-water mark (SO_RCVLOWAT, see socket(7)): a small message wakes nobody, but
// a non-blocking read still gets it.  So no goroutine may block on the socket before unmute.
type poller struct {
	conn syscall.RawConn // nil if the connection cannot be polled
	buf  []byte
	n    int
	time time.Duration         // PollTime
	read func(fd uintptr) bool // the method value poll, allocated once

	slow int // consecutive waits that took longer than PollTime
	gap  int // consecutive suspensions of polling; the exponent of the backoff
	skip int // waits left in the current suspension

	tcp   bool // the socket can be muted
	muted bool
	hits  int // polls since the last blocking read

	last  uint32 // value of waits at this connection's previous wait
	crowd int    // waits left without polling because other connections are busy
}

// newPoller returns a poller that does nothing if src cannot be polled: it has TLS, or no file
// descriptor.
func newPoller(src io.Reader) *poller {
	p := &poller{}
	if nc, ok := src.(net.Conn); ok {
		p.conn, p.read = socket.Raw(nc), p.poll
		_, p.tcp = nc.(*net.TCPConn)
	}
	return p
}

// isDue counts a wait, and reports whether to poll in it.
func (p *poller) isDue() bool {
	switch {
	case p.conn == nil || !p.isAmongFew():
		return false
	case p.skip > 0:
		p.skip--
		return false
	}
	return true
}

// wait polls for d and reads what comes into b. It returns 0 if nothing does, or if there is an
// error, which the next ordinary read finds.  Call it only if isDue has returned true.
func (p *poller) wait(b []byte, d time.Duration) int {
	defer pollers.Add(-1)
	if spare := int32(max(runtime.GOMAXPROCS(0)/2, 1)); pollers.Add(1) > spare {
		return 0
	}
	p.buf, p.n, p.time = b, 0, d
	if p.conn.Read(p.read) != nil {
		return 0
	}
	p.buf = nil
	if p.slow >= slowInRow {
		p.gap = min(p.gap+1, maxPollGap)
		p.slow, p.skip = 0, 1<<p.gap
	}
	p.hits++
	if p.hits == muteAfter && p.tcp && p.n > 0 {
		p.muted = p.setLowWater(mutedBytes) == nil
		// This thread may have been the runtime's network poller, and will now be busy for a while.
		// Yielding makes the runtime wake another thread.  Otherwise the other connections would be
		// polled only every 10 ms.
		runtime.Gosched()
	}
	return p.n
}

// unmute restores the low-water mark.  It must precede any blocking read, which a small message
// would otherwise never wake.
func (p *poller) unmute() {
	p.hits = 0
	if p.muted {
		p.muted = p.setLowWater(1) != nil // it fails if the socket is closed, and so will the read
	}
}

// setLowWater says how many bytes must be there before the kernel calls the socket readable.
func (p *poller) setLowWater(bytes int) (err error) {
	failed := p.conn.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, bytes)
	})
	return cmp.Or(failed, err)
}

// isAmongFew counts a wait, and reports whether few other connections have waited lately.  Where
// many are busy, their goroutines need the processor that polling would take.
func (p *poller) isAmongFew() bool {
	now := waits.Add(1)
	p.crowd = max(p.crowd-1, 0)
	switch {
	case p.last == 0:
		p.crowd = 1 // nothing is known at the first wait, and many connections have no second one
	case now-p.last > fewWaits:
		p.crowd = fewInRow
	}
	p.last = now
	return p.crowd == 0
}

// poll is the callback of RawConn.Read that busy-polls the socket.  It always returns true, so that
// the runtime never blocks on the socket.
func (p *poller) poll(fd uintptr) bool {
	start := time.Now()
	for i := 1; ; i++ {
		n, err := socket.ReadNow(fd, p.buf)
		if err == nil && (i == 1 || time.Since(start) <= p.time) {
			p.n, p.slow, p.gap = n, 0, 0
			return true
		}
		if err != syscall.EAGAIN || time.Since(start) > timeout*p.time {
			p.n = n
			p.slow++
			return true
		}
		syscall.Syscall(syscall.SYS_SCHED_YIELD, 0, 0, 0)
	}
}
