package wire

import (
	"net"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	pollBatch  = 8                    // polls between two looks at the clock
	longYield  = 5 * time.Microsecond // a yield that takes longer let somebody else run
	longYields = 8                    // so many in a row are no chance
	maxPollGap = 10                   // waits that are not polled after that many in vain, as a power of two
	fewWaits   = 8                    // of all connections, from one wait of a connection to its next
	fewInRow   = 4                    // so often there have to be few
)

// pollers is how many goroutines poll: not more than there are processors to spare.
var pollers atomic.Int32

// waits counts how often any connection of the process was about to wait.
var waits atomic.Uint32

// Poller waits for bytes by asking again and again, for a moment. Where two programs call each
// other one call at a time, sleeping and waking takes longer than anything else: up to 40 µs on a
// virtual machine. Between two polls it yields the processor, as the other program may need this
// very one.
//
// It gives up for longer and longer when nothing comes in time, or when a yield lets somebody else
// run. Where the other program has the same processor, sleeping costs no more than yielding, and
// the runtime does not have to be woken as well.
type Poller struct {
	conn syscall.RawConn
	buf  []byte
	n    int
	time time.Duration         // how long wait polls
	read func(fd uintptr) bool // kept, so that it is not allocated anew

	long int // polls whose one yield was long, one after the other
	vain int // polls in vain, one after the other
	skip int // waits that are not polled

	last  uint32 // waits, as of this connection's last one
	crowd int    // waits that are not polled, since many other connections have waited
}

// NewPoller returns nil for connections that cannot be polled: those with TLS, or without a file
// descriptor.
func NewPoller(nc net.Conn) *Poller {
	conn := rawConn(nc)
	if conn == nil {
		return nil
	}
	p := &Poller{conn: conn}
	p.read = p.poll
	return p
}

// wait polls for d and reads what comes into b. It returns 0 if nothing does, or if there is an
// error, which the next ordinary read finds.
func (p *Poller) wait(b []byte, d time.Duration) int {
	switch {
	case p == nil:
		return 0
	case !p.isAmongFew():
		return 0
	case p.skip > 0:
		p.skip--
		return 0
	}
	defer pollers.Add(-1)
	if spare := int32(max(runtime.GOMAXPROCS(0)/2, 1)); pollers.Add(1) > spare {
		return 0
	}
	p.buf, p.n, p.time = b, 0, d
	if p.conn.Read(p.read) != nil {
		return 0
	}
	p.buf = nil
	if p.n == 0 || p.long >= longYields {
		p.vain = min(p.vain+1, maxPollGap)
		p.skip = 1 << p.vain
	} else {
		p.vain = 0
	}
	return p.n
}

// isAmongFew counts a wait, and reports whether few other connections have waited lately.  Where
// many are busy, their goroutines need the processor that polling would take.
func (p *Poller) isAmongFew() bool {
	now := waits.Add(1)
	if p.crowd = max(p.crowd-1, 0); p.last != 0 && now-p.last > fewWaits {
		p.crowd = fewInRow
	}
	p.last = now
	return p.crowd == 0
}

// poll always reports that it is done: the connection is not to be waited for here.
func (p *Poller) poll(fd uintptr) bool {
	start := time.Now()
	for i := 1; ; i++ {
		n, err := readNow(fd, p.buf)
		if err == nil {
			p.n = n
			switch {
			case i == 2 && time.Since(start) > longYield:
				p.long++
			case i > 1:
				p.long = 0
			}
			return true
		}
		if err != syscall.EAGAIN || i%pollBatch == 0 && time.Since(start) > p.time {
			return true
		}
		syscall.Syscall(syscall.SYS_SCHED_YIELD, 0, 0, 0)
	}
}
