// Package quota divides a daemon between its clients, so that one of them cannot take what the
// others need.
//
// A [Table] knows each client by its name, if the handshake has found one, or else by its host.
// All connections of a client count together.
//
// Connections are admitted up to a limit.  Beyond it there is some room for clients that have fewer
// connections than the average.  The same holds for calls that run beside their connection.
//
// The memory for requests and the calls that run beside shared connections have a limit for each
// client.
//
// Calls are served in turns: a turn is what a connection does with the bytes of one read.  In a
// daemon that has more to do than it can, a client with a thousand connections would get a thousand
// turns for one of a client with a single connection.  So as soon as a client has more than
// [quantum] connections and is not alone, turns are dealt out in rounds.  In each round every
// client gets the same number, and those who want more wait for the next one.  Clients that are
// idle cost the others nothing: when a client has been the only one with turns for some rounds, it
// waits no more.
//
// A round must not end before the requests of the others have been seen.  The Go runtime looks for
// what has arrived from the network when a processor has nothing else to do, or every 10 ms.  With
// turns alone it would always have something else to do: requests that were read and wait.  So
// whoever ends a round first waits until the runtime has looked, see [barrier].
package quota

import (
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	quantum   = 16                    // turns of a client in a round
	idle      = 64                    // rounds in which only one client had turns, after which it has all others
	spare     = 8                     // 1/spare of the connections are kept for small clients
	longWait  = 50 * time.Millisecond // from which on a client is told that the daemon lives
	maxCredit = time.Second           // how long a client may save up calls that it does not make
)

// Options say what clients may have.
type Options struct {
	Conns     int // connections of all clients
	PerClient int // connections of one client; zero means as many as there are
	Calls     int // that run beside the connections of all clients
	Rate      int // calls a second of one client; zero means any number
	Memory    int // bytes for large requests of one client
	Async     int // calls of one client that run beside its shared connections

	Done   <-chan struct{} // ends all waiting for the rate
	Slowed func()          // is called when a connection waits for more than its turn
}

// Table has the clients of a daemon.
type Table struct {
	opts    Options
	crowded atomic.Bool // turns are dealt out in rounds

	mu       sync.Mutex // protects what follows
	clients  map[string]*client
	conns    int
	large    int       // clients with more than quantum connections
	calls    int       // that run beside connections
	starting []*client // with connections that wait to begin such a call
	round    uint64
	latest   *client   // that had a turn, by now without others
	since    uint64    // the round in which it had the first of those
	queue    []*client // that wait for the next round
	leading  bool      // a connection that waits is about to end the round

	barrier *barrier // of the goroutine that ends the round; nil until one is needed
}

// client is what all connections of a client have in common.
type client struct {
	name    string
	conns   int
	oneway  int       // calls that run beside its connections
	round   uint64    // the last one in which it had turns,
	turns   int       // and how many
	waiting []*Conn   // for a turn, the first one first
	paid    time.Time // until when its calls are paid for
	usage   *usage

	starting []*waiter // to begin a call, the first one first
}

// usage is what the connections of a client use without the table's lock.
type usage struct {
	memory *limiter // for large requests
	calls  *limiter // that run beside shared connections
	served atomic.Uint64
}

// Conn is a connection.  A nil one is none that was admitted: it has no limits, and begins no
// calls.
type Conn struct {
	// OnWait is called when a wait takes long that is not for a turn, and what it returns is called
	// when that ends.  It may be nil.
	OnWait func() (stop func())

	usage *usage // set before the first call

	t      *Table
	client *client   // protected by t.mu; nil after Leave
	turn   chan bool // gets true for a turn, false for the duty to end the round; nil until it is needed
}

// New returns an empty table.
func New(o Options) *Table { return &Table{opts: o, clients: make(map[string]*client)} }

// Close is called when no connection is left.
func (t *Table) Close() {
	if t.barrier != nil {
		t.barrier.close()
		t.barrier = nil
	}
}

// hostOf returns the host of an address.  The owner of an IPv6 address mostly has all addresses
// with the same first 64 bits.
func hostOf(peer net.Addr) string {
	tcp, ok := peer.(*net.TCPAddr)
	if !ok {
		return "" // the programs of this machine
	}
	ip := tcp.AddrPort().Addr().Unmap()
	if ip.Is4() || ip.IsLoopback() {
		return ip.String()
	}
	return netip.PrefixFrom(ip.WithZone(""), 64).Masked().String()
}

// Join admits a connection.  It returns nil if there is no room for it.
func (t *Table) Join(peer net.Addr) *Conn {
	name := hostOf(peer)
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.hasRoomLocked(name) {
		return nil
	}
	c := &Conn{t: t}
	t.addLocked(c, name)
	return c
}

// Add admits a connection even if there is no room.
func (t *Table) Add(peer net.Addr) *Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &Conn{t: t}
	t.addLocked(c, hostOf(peer))
	return c
}

// Rename is called when the handshake has found the client's name, which may be empty.  False means
// that it has too many connections.
func (c *Conn) Rename(name string) bool {
	if c == nil || name == "" {
		return true
	}
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	host, name := c.client.name, named+name
	c.t.removeLocked(c)
	if !c.t.hasRoomLocked(name) {
		c.t.addLocked(c, host)
		return false
	}
	c.t.addLocked(c, name)
	return true
}

// named begins the names of clients that the handshake has named.  No host is called like that.
const named = "name "

// Leave is called when the connection has ended.  calls counts the calls served since its last
// turn.
func (c *Conn) Leave(calls int) {
	if c == nil {
		return
	}
	c.usage.served.Add(uint64(calls))
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	c.t.removeLocked(c)
}

// hasRoomLocked reports whether a client may have one more connection.
func (t *Table) hasRoomLocked(name string) bool {
	has, clients := 0, len(t.clients)+1
	if at := t.clients[name]; at != nil {
		has, clients = at.conns, clients-1
	}
	switch {
	case t.opts.PerClient > 0 && has >= t.opts.PerClient:
		return false
	case t.conns < t.opts.Conns:
		return true
	}
	return t.conns < t.opts.Conns+t.opts.Conns/spare && has*clients < t.conns
}

func (t *Table) addLocked(c *Conn, name string) {
	at := t.clients[name]
	if at == nil {
		at = &client{name: name, usage: &usage{memory: newLimiter(t.opts.Memory), calls: newLimiter(t.opts.Async)}}
		t.clients[name] = at
	}
	c.client, c.usage = at, at.usage
	t.conns++
	if at.conns++; at.conns == quantum+1 {
		t.large++
	}
	t.crowded.Store(t.large > 0 && len(t.clients) > 1)
}

func (t *Table) removeLocked(c *Conn) {
	at := c.client
	c.client = nil
	t.conns--
	if at.conns--; at.conns == quantum {
		t.large--
	}
	t.forgetLocked(at)
	t.crowded.Store(t.large > 0 && len(t.clients) > 1)
}

// forgetLocked drops a client that has nothing any more.
func (t *Table) forgetLocked(at *client) {
	if at.conns+at.oneway > 0 || t.clients[at.name] != at {
		return
	}
	if t.latest == at {
		t.latest = nil
	}
	delete(t.clients, at.name)
}

// Turn returns when the connection may go on with what it has read.  calls counts the calls served
// since the last time.
func (c *Conn) Turn(calls int) {
	if c == nil {
		return
	}
	if calls > 0 {
		c.usage.served.Add(uint64(calls))
	}
	if c.t.opts.Rate > 0 {
		c.throttle(max(calls, 1)) // a new connection for each call is no way around it
	}
	if c.t.crowded.Load() {
		c.takeTurn()
	}
}

// throttle waits until the client's calls are paid for: each second pays for Rate of them.
func (c *Conn) throttle(calls int) {
	c.t.mu.Lock()
	at, now := c.client, time.Now()
	if least := now.Add(-maxCredit); at.paid.Before(least) {
		at.paid = least
	}
	at.paid = at.paid.Add(time.Duration(calls) * time.Second / time.Duration(c.t.opts.Rate))
	wait := at.paid.Sub(now)
	c.t.mu.Unlock()
	if wait <= 0 {
		return
	}
	if c.t.opts.Slowed != nil {
		c.t.opts.Slowed()
	}
	if c.OnWait != nil && wait > longWait {
		defer c.OnWait()()
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.t.opts.Done:
	}
}

func (c *Conn) takeTurn() {
	t := c.t
	t.mu.Lock()
	at := c.client
	if at != t.latest {
		t.latest, t.since = at, t.round
	}
	if at.turns >= quantum && !t.leading && t.round > t.since+idle {
		t.round++ // nobody else wants a turn
	}
	if at.round != t.round {
		at.round, at.turns = t.round, 0
	}
	if at.turns < quantum {
		at.turns++
		t.mu.Unlock()
		return
	}
	if c.turn == nil {
		c.turn = make(chan bool, 1)
	}
	if at.waiting = append(at.waiting, c); len(at.waiting) == 1 {
		t.queue = append(t.queue, at)
	}
	leads := !t.leading
	t.leading = true
	t.mu.Unlock()
	for {
		if leads {
			t.endRound()
		}
		if <-c.turn {
			return
		}
		leads = true
	}
}

// endRound ends a round and gives those who wait their turns in the next one.  The connection that
// calls it waits, too.  If somebody still waits afterwards, one of those gets the duty to end that
// round.
func (t *Table) endRound() {
	if t.barrier == nil {
		t.barrier = newBarrier()
	}
	t.barrier.pass()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.round++
	still := t.queue[:0]
	for _, at := range t.queue {
		n := min(quantum, len(at.waiting))
		for _, c := range at.waiting[:n] {
			c.turn <- true // there is room for it
		}
		at.round, at.turns = t.round, n
		if at.waiting = append(at.waiting[:0], at.waiting[n:]...); len(at.waiting) > 0 {
			still = append(still, at)
		}
	}
	clear(t.queue[len(still):])
	t.queue = still
	if t.leading = len(still) > 0; t.leading {
		still[0].waiting[0].turn <- false
	}
}

// Client is what a client has of a daemon.
type Client struct {
	Name        string // that its handshake or certificate told; empty if none did
	Host        string // address of a client without a name; empty for programs that come by a Unix socket
	Connections int
	Calls       uint64 // while it had connections without a pause
}

// Clients returns those who are connected, in no order.
func (t *Table) Clients() []Client {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make([]Client, 0, len(t.clients))
	for _, at := range t.clients {
		if at.conns == 0 {
			continue
		}
		c := Client{Connections: at.conns, Calls: at.usage.served.Load()}
		if name, ok := strings.CutPrefix(at.name, named); ok {
			c.Name = name
		} else {
			c.Host = at.name
		}
		all = append(all, c)
	}
	return all
}
