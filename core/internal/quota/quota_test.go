package quota

import (
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func host(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 1} }

func TestHosts(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		a, b string
		same bool
	}{
		{"10.0.0.1", "10.0.0.2", false},
		{"10.0.0.1", "::ffff:10.0.0.1", true},
		{"2001:db8::1", "2001:db8::ffff:2", true},
		{"2001:db8::1", "2001:db8:0:1::1", false},
		{"::1", "::2", false},
	} {
		if got := hostOf(host(tt.a)) == hostOf(host(tt.b)); got != tt.same {
			t.Errorf("%s and %s are one client: got %v, want %v", tt.a, tt.b, got, tt.same)
		}
	}
}

// TestRoom has a client take all connections that it can get.  The others still get some.
func TestRoom(t *testing.T) {
	t.Parallel()
	table := New(Options{Conns: 80})
	join := func(ip string) (all []*Conn) {
		for c := table.Join(host(ip)); c != nil; c = table.Join(host(ip)) {
			all = append(all, c)
		}
		return all
	}
	greedy := join("10.0.0.1")
	if len(greedy) != 80 {
		t.Errorf("a lone client has %d connections, want 80", len(greedy))
	}
	if second := join("10.0.0.2"); len(second) != 10 {
		t.Errorf("a second one has %d connections, want the 10 that are kept for small clients", len(second))
	}
	for _, c := range greedy[:30] {
		c.Leave(0)
	}
	if third := join("10.0.0.3"); len(third) < 20 {
		t.Errorf("after 30 have gone, a third one has %d connections", len(third))
	}

	table = New(Options{Conns: 80, PerClient: 5})
	if got := len(join("10.0.0.1")); got != 5 {
		t.Errorf("a client has %d connections, want 5", got)
	}
	c := table.Join(host("10.0.0.2"))
	for i := range 6 { // one user connects from six hosts
		c := table.Join(host(net.IPv4(10, 1, 0, byte(i)).String()))
		if got := c.Rename("joe"); got != (i < 5) {
			t.Errorf("connection %d of joe is admitted: %v", i+1, got)
		}
	}
	if !c.Rename("") || !c.Rename("ann") {
		t.Error("ann has no connection")
	}
	if got := len(join("10.0.0.2")); got != 5 {
		t.Errorf("the host of ann has %d connections beside hers, want 5", got)
	}
}

// TestRate has two clients make as many calls as they may, one of them through many connections.
func TestRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		done := make(chan struct{})
		var slowed atomic.Int32
		table := New(Options{Conns: 100, Rate: 100, Done: done, Slowed: func() { slowed.Add(1) }})
		until := time.Now().Add(10 * time.Second)
		calls := make(chan int)
		call := func(ip string) {
			c := table.Join(host(ip))
			n := 0
			for ; time.Now().Before(until); n++ {
				c.Turn(1)
			}
			calls <- n
		}
		go call("10.0.0.1")
		one := <-calls
		if one < 1050 || one > 1150 { // with a second's worth that was saved up
			t.Errorf("%d calls in 10 s, want about 1,100", one)
		}
		if slowed := slowed.Load(); slowed < 900 {
			t.Errorf("%d waits are told of, want one for nearly each call", slowed)
		}
		until = time.Now().Add(10 * time.Second)
		for range 20 {
			go call("10.0.0.2")
		}
		many := 0
		for range 20 {
			many += <-calls
		}
		if many < 1050 || many > 1150 {
			t.Errorf("%d calls in 10 s through 20 connections, want about 1,100", many)
		}
		signs := 0
		c := table.Join(host("10.0.0.3"))
		c.OnWait = func() func() { signs++; return func() { signs++ } }
		time.AfterFunc(time.Hour, func() { close(done) })
		start := time.Now()
		c.Turn(100 * 3600 * 24)
		if got := time.Since(start); got != time.Hour || signs != 2 {
			t.Errorf("waited for %v, want until the end of the daemon after an hour; %d signs, want beginning and end", got, signs)
		}
	})
}

// TestRounds has a client with 200 connections and one with 20 take turns without pause.  Each gets
// the same number of turns, rather than each connection.
func TestRounds(t *testing.T) {
	// With several threads, a busy machine may suspend the one that has the small client's goroutines.
	// That client then asks for no turns, and the other rightly gets them all.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	table := New(Options{Conns: 1000})
	defer table.Close()
	conns := map[string][]*Conn{}
	for client, n := range map[string]int{"10.0.0.1": 200, "10.0.0.2": 20} {
		for range n {
			conns[client] = append(conns[client], table.Join(host(client)))
		}
	}
	const each = 100
	turns := make(chan string)
	for client, all := range conns {
		for _, c := range all {
			go func() {
				for range each {
					c.Turn(1)
					turns <- client
				}
			}()
		}
	}
	got := map[string]int{}
	for got["10.0.0.2"] < 20*each {
		got[<-turns]++
	}
	if n := got["10.0.0.1"]; n > 3*20*each {
		t.Errorf("the client with 200 connections had %d turns while the one with 20 had %d", n, 20*each)
	}
	for got["10.0.0.1"] < 200*each { // nobody is forgotten
		got[<-turns]++
	}
}

// TestCalls has a client take all places for calls beside its connection.  Another one still finds
// some, and is the next when all are taken.
func TestCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		table := New(Options{Conns: 10, Calls: 16})
		greedy, other := table.Join(host("10.0.0.1")), table.Join(host("10.0.0.2"))
		begin := func(c *Conn) (call Call, ok bool) {
			done := make(chan struct{})
			time.AfterFunc(time.Second, func() { close(done) })
			return c.Begin(done)
		}
		var taken []Call
		for {
			call, ok := begin(greedy)
			if !ok {
				break
			}
			taken = append(taken, call)
		}
		if len(taken) != 16 {
			t.Errorf("one client has %d calls, want 16", len(taken))
		}
		for i := range 3 {
			if _, ok := begin(other); ok != (i < 2) {
				t.Errorf("call %d of another client begins: %v", i+1, ok)
			}
		}
		got := make(chan string, 2)
		for name, c := range map[string]*Conn{"greedy": greedy, "other": other} {
			go func() {
				if _, ok := c.Begin(nil); ok {
					got <- name
				}
			}()
			synctest.Wait()
		}
		taken[0].End()
		if name := <-got; name != "other" {
			t.Errorf("the next call is one of the %s client", name)
		}
		greedy.Leave(0) // its calls go on
		for _, call := range taken[1:] {
			call.End()
		}
		if name := <-got; name != "greedy" || table.calls != 4 {
			t.Errorf("then one of the %s client begins, and %d run, want greedy and 4", name, table.calls)
		}
	})
}

// A oneway call may outlive its connection, even before it has begun.
func TestCallBeginsAfterLeave(t *testing.T) {
	t.Parallel()
	table := New(Options{Conns: 10, Calls: 1})
	for range 3 {
		gone := table.Join(host("10.0.0.1"))
		gone.Leave(0)
		call, ok := gone.Begin(nil)
		if !ok {
			t.Fatal("the call was refused")
		}
		next := table.Join(host("10.0.0.1"))
		call.End()
		if clients := table.Clients(); len(clients) != 1 || clients[0].Connections != 1 {
			t.Errorf("got %v, want the one new connection", clients)
		}
		next.Leave(0)
	}
}
