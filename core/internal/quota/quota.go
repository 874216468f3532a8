// Package quota limits each client of a daemon and schedules clients fairly, so that one cannot
// starve the others.
//
// A [Table] identifies a client by the name from its handshake, or else by its host.  All
// connections of a client count together.
//
// Connections and oneway calls have a limit for the whole daemon, with a reserve beyond it for
// clients that use less than the average.  Request memory, asynchronous calls and the call rate
// have a limit for each client.
//
// # Fair queueing
//
// A turn is the work that a connection does with the bytes of one read.  In an overloaded daemon, a
// client with a thousand connections would get a thousand times the turns of a client with one.  So
// as soon as a client has more than [quantum] connections and is not alone, turns are scheduled
// round-robin: every client gets the same number in a round, and then waits for the next.  Idle
// clients cost nothing: a client that has been the only active one for some rounds stops waiting.
//
// A round must not end before the other clients' requests have been seen.  The Go runtime polls the
// network only when a processor is idle, or every 10 ms, and under overload no processor is idle.
// So the connection that ends a round first waits for the poller, see [barrier].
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
	idle      = 64                    // rounds with a single active client after which it stops waiting
	spare     = 8                     // small clients may exceed a daemon-wide limit by 1/spare
	longWait  = 50 * time.Millisecond // shortest wait for which Conn.OnWait is called
	maxCredit = time.Second           // burst of the rate limit
)

// Options are the limits of a [Table].
type Options struct {
	Conns     int // connections of all clients
	PerClient int // connections of one client; zero means no limit
	Calls     int // oneway calls of all clients
	Rate      int // calls per second of one client; zero means no limit
	Memory    int // bytes for large requests of one client
	Async     int // asynchronous calls of one client on multiplexed connections, and as many oneway ones

	Done   <-chan struct{} // ends all waits for the rate limit
	Slowed func()          // called when a connection is throttled by a limit
}

// Table has the clients of a daemon.
type Table struct {
	opts    Options
	crowded atomic.Bool // turns are scheduled in rounds

	mu       sync.Mutex // protects what follows
	clients  map[string]*client
	conns    int
	large    int       // clients with more than quantum connections
	calls    int       // running oneway calls
	starting []*client // clients that wait to start a oneway call
	round    uint64
	latest   *client   // the client that had the latest turn
	since    uint64    // the round since which only latest has had turns
	queue    []*client // clients that wait for the next round
	leading  bool      // a waiting connection is about to end the round

	barrier *barrier // used by the connection that ends the round; made on demand
}

// client is the state that all connections of one client share.
type client struct {
	name    string
	conns   int
	oneway  int       // running oneway calls
	round   uint64    // the latest round in which the client had turns
	turns   int       // turns taken in that round
	waiting []*Conn   // FIFO of connections that wait for a turn
	paid    time.Time // time up to which its rate limit is used up
	usage   *usage

	starting []*waiter // FIFO of connections that wait to start a oneway call
}

// usage is the state of a client that its connections use without the table's lock.
type usage struct {
	memory  *limiter // bytes of large requests
	calls   *limiter // asynchronous calls that expect a reply
	oneways *limiter // asynchronous oneway calls
	served  atomic.Uint64
}

// Conn is an admitted connection.  A nil Conn is a refused one: it has no limits, and starts no
// calls.
type Conn struct {
	// OnWait, if not nil, is called when a limit blocks the connection, and stop is called when the
	// wait is over.  Waits for a turn do not count.
	OnWait func() (stop func())

	usage *usage // set before the first call

	t      *Table
	client *client // protected by t.mu; stays after Leave, because a oneway call may begin after that
	// turn receives true when the connection gets a turn, and false when it must end the round.  It
	// is nil until needed.
	turn chan bool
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

// hostOf returns the host of an address.  For IPv6 that is the /64 prefix, which usually has a
// single owner.
func hostOf(peer net.Addr) string {
	tcp, ok := peer.(*net.TCPAddr)
	if !ok {
		return "" // a Unix socket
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

// Rename moves the connection to the client that the handshake has named, unless name is empty.  It
// returns false if that client has too many connections.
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

// named prefixes the keys of named clients, so that they cannot collide with hosts.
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

// Room returns how many more connections the client of c may open, without the reserve.
func (c *Conn) Room() int {
	if c == nil {
		return 0
	}
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	room := c.t.opts.Conns - c.t.conns
	if c.t.opts.PerClient > 0 {
		room = min(room, c.t.opts.PerClient-c.client.conns)
	}
	return room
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
		at = &client{name: name, usage: &usage{memory: newLimiter(t.opts.Memory), calls: newLimiter(t.opts.Async), oneways: newLimiter(t.opts.Async)}}
		t.clients[name] = at
	}
	c.client, c.usage = at, at.usage
	t.conns++
	at.conns++
	if at.conns == quantum+1 {
		t.large++
	}
	t.crowded.Store(t.large > 0 && len(t.clients) > 1)
}

func (t *Table) removeLocked(c *Conn) {
	at := c.client
	t.conns--
	at.conns--
	if at.conns == quantum {
		t.large--
	}
	t.forgetLocked(at)
	t.crowded.Store(t.large > 0 && len(t.clients) > 1)
}

// forgetLocked removes a client that has neither connections nor oneway calls left.
func (t *Table) forgetLocked(at *client) {
	if at.conns+at.oneway > 0 || t.clients[at.name] != at {
		return
	}
	if t.latest == at {
		t.latest = nil
	}
	delete(t.clients, at.name)
}

// Turn blocks until the connection may process what it has read. calls is the number of calls
// served since the last Turn.
func (c *Conn) Turn(calls int) {
	if c == nil {
		return
	}
	if calls > 0 {
		c.usage.served.Add(uint64(calls))
	}
	if c.t.opts.Rate > 0 {
		c.throttle(max(calls, 1)) // a new connection counts as a call
	}
	if c.t.crowded.Load() {
		c.takeTurn()
	}
}

// charge charges calls to the client's rate limit, a token bucket.  It returns the time until the
// client has no debt.
func (c *Conn) charge(calls int) time.Duration {
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	at, now := c.client, time.Now()
	if least := now.Add(-maxCredit); at.paid.Before(least) {
		at.paid = least
	}
	at.paid = at.paid.Add(time.Duration(calls) * time.Second / time.Duration(c.t.opts.Rate))
	return at.paid.Sub(now)
}

// throttle charges calls to the client's rate limit, and sleeps off any debt.
func (c *Conn) throttle(calls int) {
	wait := c.charge(calls)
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
	hasTurn, leads := c.askForTurn()
	for !hasTurn {
		if leads {
			c.t.endRound()
		}
		hasTurn = <-c.turn
		leads = true
	}
}

// askForTurn grants a turn, or queues the connection for one.  leads says that the queued connection
// must end the round.
func (c *Conn) askForTurn() (hasTurn, leads bool) {
	t := c.t
	t.mu.Lock()
	defer t.mu.Unlock()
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
		return true, false
	}
	if c.turn == nil {
		c.turn = make(chan bool, 1)
	}
	at.waiting = append(at.waiting, c)
	if len(at.waiting) == 1 {
		t.queue = append(t.queue, at)
	}
	leads = !t.leading
	t.leading = true
	return false, leads
}

// endRound starts the next round and grants turns to waiting connections.  It is called by one of
// the waiting connections.  If some must keep waiting, it tells one of them to end the new round, or
// else they would never be woken.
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
			c.turn <- true // does not block
		}
		at.round, at.turns = t.round, n
		at.waiting = append(at.waiting[:0], at.waiting[n:]...)
		if len(at.waiting) > 0 {
			still = append(still, at)
		}
	}
	clear(t.queue[len(still):])
	t.queue = still
	t.leading = len(still) > 0
	if t.leading {
		still[0].waiting[0].turn <- false
	}
}

// Client is one client's usage.  It has the fields of core.Client.
type Client struct {
	Name        string // name from the handshake or certificate; may be empty
	Host        string // address of a client without a name; empty for a Unix socket
	Connections int
	Calls       uint64 // calls served since the client last had no connection
}

// Clients returns the connected clients, in no order.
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
