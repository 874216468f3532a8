package console_test

import (
	"context"
	"errors"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/consoletest"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

var tags = regexp.MustCompile(`<[^>]*>`)

// textOf returns what people read of a page.
func textOf(page string) string {
	_, main, _ := strings.Cut(page, "<main")
	return strings.Join(strings.Fields(html.UnescapeString(tags.ReplaceAllString("<main"+main, " "))), " ")
}

func get(p http.Handler, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	p.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
	return w
}

// inBubble runs f with a node and virtual time.
func inBubble(t *testing.T, f func(t *testing.T, n *consoletest.Node)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { f(t, consoletest.New(t)) })
}

func TestCluster(t *testing.T) {
	t.Parallel()
	facts := func(change func(*console.Facts)) func() console.Facts {
		return func() console.Facts {
			f := console.Facts{Disk: 100e9, Free: 60e9, Started: time.Now().Add(-24 * time.Hour)}
			change(&f)
			return f
		}
	}
	for name, row := range map[string]struct {
		node  func(n *consoletest.Node)
		facts func(*console.Facts)
		want  []string
	}{
		"all is well": {want: []string{"All is well: node1 is the leader of 3 nodes, of which 1 may fail.", "60 GB of 100 GB", "No node saves any"}},
		"a node is dead": {
			node: func(n *consoletest.Node) {
				n.Change("n3", func(h *naming.NodeHealth) { h.Alive, h.Ready, h.Reason = false, false, "connection refused" })
			},
			want: []string{"1 problem Warning node3 is unreachable: connection refused. Start it.", "node3 10.0.0.3:9090 unreachable – – – –"},
		},
		"no majority": {
			node: func(n *consoletest.Node) {
				for _, id := range []string{"n1", "n2", "n3"} {
					n.Change(id, func(h *naming.NodeHealth) { h.Alive, h.Leader = id == "n1", "" })
				}
			},
			want: []string{"No quorum: 1 of 3 nodes are reachable, and 2 are needed."},
		},
		"a node lags": {
			node: func(n *consoletest.Node) { n.Change("n1", func(h *naming.NodeHealth) { h.Applied = 60_100 }) },
			want: []string{"node2 lags by 60000 log entries.", "follower 60,000"},
		},
		"the disk is almost full": {
			facts: func(f *console.Facts) { f.Free = 5e9 }, want: []string{"node1 has 5.0 GB of its disk left. Free disk space"},
		},
		"a certificate ends": {
			facts: func(f *console.Facts) {
				f.Certificates = []console.Certificate{{Flag: "tls-cert", Expires: time.Now().Add(73 * time.Hour)}}
			},
			want: []string{"node1 has a certificate in --tls-cert that expires in 3 days. Renew it", "node1 --tls-cert expires in 3 days"},
		},
		"an authority ends": {
			facts: func(f *console.Facts) {
				f.Certificates = []console.Certificate{{Flag: "node-ca", Subject: "CN=ca", Authority: true, Expires: time.Now().Add(20 * 24 * time.Hour)}}
			},
			want: []string{"node1 trusts CN=ca by --node-ca, which expires in 20 days."},
		},
		"backups are missing": {
			facts: func(f *console.Facts) {
				f.Backup = &console.Backup{Every: time.Hour, Latest: time.Now().Add(-2 * time.Hour)}
			},
			want: []string{"node1 saves no backups. Its log says why.", "Backups node1 2 hours ago"},
		},
		"the disk hangs": {
			facts: func(f *console.Facts) { f.WritesWait = 20 * time.Second }, want: []string{"node1 has committed nothing for 20 s."},
		},
		"a group is dead": {
			node: func(n *consoletest.Node) {
				n.Do(fsm.Command{Kind: fsm.KindJoin, Name: "bank", Member: fsm.Member{ID: "a", URI: "PYRO:a@h:1"}})
				joined, _ := n.LocalView().Group("bank")
				n.Do(fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{{Group: "bank", Member: "a", Joined: joined.Members[0].Joined, Health: fsm.Suspect}}})
			},
			want: []string{"No healthy member in bank.", "Names 1 Object groups 1 Group members 1, 1 unreachable"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *consoletest.Node) {
				if row.node != nil {
					row.node(n)
				}
				opts := console.Options{}
				if row.facts != nil {
					opts.Facts = facts(row.facts)
				}
				p := n.Serve(opts)
				synctest.Wait()
				got := textOf(get(p, "/").Body.String())
				for _, want := range row.want {
					if !strings.Contains(got, want) {
						t.Errorf("got no %q in\n%s", want, got)
					}
				}
			})
		})
	}
}

// TestRulesUnknown: a node that does not know yet who may see what says so, and shows no empty
// lists.
func TestRulesUnknown(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		n.Do(fsm.Command{Kind: fsm.KindRegister, Name: "bank", URI: "PYRO:bank@h:1"})
		p := n.Serve(console.Options{Allowed: func(context.Context, string) (func(string) bool, error) {
			return nil, errors.New("no rules yet")
		}})
		for _, path := range []string{"/names", "/services", "/locks", "/events"} {
			if got := get(p, path); got.Code != http.StatusServiceUnavailable || !strings.Contains(got.Body.String(), "This node is starting.") {
				t.Errorf("%s: got status %d\n%s", path, got.Code, textOf(got.Body.String()))
			}
		}
	})
}

// TestMarks has the page tell what has happened.
func TestMarks(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		p := n.Serve(console.Options{})
		step := func(f func()) {
			synctest.Wait()
			f()
			time.Sleep(3 * time.Second)
		}
		dies := func(dead bool) func() {
			return func() { n.Change("n2", func(h *naming.NodeHealth) { h.Alive = !dead }) }
		}
		step(func() {})
		step(dies(true))
		step(dies(false))
		step(func() { n.TransferLeadership(t.Context(), "n3") })
		step(func() { n.RemoveNode(t.Context(), "n2") })
		step(func() {
			n.Do(fsm.Command{Kind: fsm.KindJoin, Name: "bank", Member: fsm.Member{ID: "a", URI: "PYRO:a@h:1"}})
		})
		joined, _ := n.LocalView().Group("bank")
		step(func() {
			n.Do(fsm.Command{Kind: fsm.KindHealth, Verdicts: []fsm.Verdict{{Group: "bank", Member: "a", Joined: joined.Members[0].Joined, Health: fsm.Suspect}}})
		})
		_, got, _ := strings.Cut(textOf(get(p, "/").Body.String()), "In the last half hour ")
		got = regexp.MustCompile(`\d\d:\d\d:\d\d `).ReplaceAllString(got, "| ")
		want := "| 1 member of bank is out of service | node2 left the cluster | node3 became the leader | node2 is back | node2 is unreachable"
		if !strings.HasPrefix(got, want) {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		time.Sleep(31 * time.Minute)
		if got := textOf(get(p, "/").Body.String()); !strings.Contains(got, "no changes of nodes or group members") {
			t.Errorf("after half an hour: got\n%s", got)
		}
	})
}

// TestReports has two nodes tell each other about themselves, more often while somebody reads a
// page.
func TestReports(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		other := consoletest.New(t)
		p := n.Serve(console.Options{})
		q := other.Serve(console.Options{Facts: func() console.Facts { return console.Facts{Disk: 200e9, Free: 70e9} }})
		n.Connect("n2", q)
		other.Connect("n2", p)
		looks := func(seconds int) int {
			before := other.Looks()
			time.Sleep(time.Duration(seconds) * time.Second)
			return other.Looks() - before
		}
		time.Sleep(10*time.Second + 500*time.Millisecond) // between two looks
		if got := looks(10); got != 5 {
			t.Errorf("nobody reads: got %d looks in 10 s, want 5", got)
		}
		got := textOf(get(p, "/").Body.String())
		if !strings.Contains(got, "node2 10.0.0.2:9090 follower 0 0 0 70 GB of 200 GB v1 node3 10.0.0.3:9090 follower 0 – – – v1") {
			t.Errorf("got\n%s", got)
		}
		if got := looks(4); got < 10 {
			t.Errorf("somebody reads at the other node: got %d looks in 4 s, want more than 10", got)
		}
		time.Sleep(10 * time.Second)
		if got := looks(10); got != 5 {
			t.Errorf("nobody reads any more: got %d looks in 10 s, want 5", got)
		}
	})
}

func TestNames(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		for _, name := range []string{"shop.orders", "shop.stock.a", "shop.stock.b", "clock", `<script>alert("x")</script>`} {
			n.Do(fsm.Command{Kind: fsm.KindRegister, Name: name, URI: "PYRO:x@10.1.1.1:70", Tags: []string{"floor:2"}, Actor: "joe", Reason: "new <b>shop</b>"})
		}
		n.Do(fsm.Command{Kind: fsm.KindJoin, Name: "shop.till", Member: fsm.Member{ID: "till-1", URI: "PYRO:t@10.1.1.2:71", Zone: "north"}})
		p := n.Serve(console.Options{
			Describe: func(_ context.Context, uri string) (*console.Object, error) {
				if strings.HasPrefix(uri, "PYRO:t@") {
					return &console.Object{Methods: []console.Method{{Name: "total", Signature: "(currency: str) -> float", Contract: "read-only"}}}, nil
				}
				return nil, errors.New("nobody listens there")
			},
		})
		synctest.Wait()
		for path, want := range map[string]string{
			"/names":                             `6 names <script>alert("x")</script> 10.1.1.1:70 clock 10.1.1.1:70 shop. 4 names Seen from`,
			"/names?open=shop.":                  "shop. 4 names orders 10.1.1.1:70 stock. 2 names till 1 member Seen from",
			"/names?open=shop.&open=shop.stock.": "stock. 2 names a 10.1.1.1:70 b 10.1.1.1:70 till",
			"/names?under=shop.stock.":           "All names shop. stock. 2 names a 10.1.1.1:70 b 10.1.1.1:70 Seen from",
			"/names?q=STOCK":                     "2 names with “STOCK” in the name, a tag or an address. Show all shop. stock .a 10.1.1.1:70",
			"/names?q=10.1.1.2":                  "1 name with “10.1.1.2” in the name, a tag or an address. Show all shop.till 1 member",
			"/names?q=floor":                     "5 names with “floor”",
			"/name?name=clock":                   "clock An object at PYRO:x@10.1.1.1:70 Details Tags floor:2 Methods and attributes Unavailable: nobody listens there.",
			"/name?name=shop.till":               "An object group: 1 of 1 member healthy. Members Address State Since Zone Weight 10.1.1.2:71 till-1 healthy",
			"/name?name=shop.stock.b":            "registered PYRO:x@10.1.1.1:70 by joe new <b>shop</b>",
			"/name?name=nobody":                  "Nothing is registered as nobody.",
			"/name?" + url.Values{"name": {`<script>alert("x")</script>`}}.Encode(): `<script>alert("x")</script> An object at`,
		} {
			page := get(p, path).Body.String()
			if got := textOf(page); !strings.Contains(got, want) {
				t.Errorf("%s: got no %q in\n%s", path, want, got)
			}
			if strings.Contains(page, "alert(") && !strings.Contains(page, "&lt;script&gt;") || strings.Contains(page, `<script>alert`) {
				t.Errorf("%s has a script that is a name", path)
			}
		}
		if got := textOf(get(p, "/name?name=shop.till").Body.String()); !strings.Contains(got, "total(currency: str) -> float read-only") {
			t.Errorf("got no method in\n%s", got)
		}
		n.Do(fsm.Command{Kind: fsm.KindRegister, Name: "zoo", URI: "PYRO:x@10.1.1.1:70"})
		if got := textOf(get(p, "/names").Body.String()); !strings.Contains(got, "7 names") || !strings.Contains(got, "zoo 10.1.1.1:70") {
			t.Errorf("a new name: got\n%s", got)
		}
	})
}

// TestSlowServer asks for a name whose server hangs: the page does not wait, and tells later.
func TestSlowServer(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		n.Do(fsm.Command{Kind: fsm.KindRegister, Name: "clock", URI: "PYRO:x@10.1.1.1:70"})
		asked := 0
		p := n.Serve(console.Options{Describe: func(context.Context, string) (*console.Object, error) {
			asked++
			time.Sleep(time.Second)
			return &console.Object{Attributes: []string{"now"}}, nil
		}})
		synctest.Wait()
		began := time.Now()
		got := textOf(get(p, "/name?name=clock").Body.String())
		if took := time.Since(began); !strings.Contains(got, "Loading…") || took > 100*time.Millisecond {
			t.Errorf("after %v: got\n%s", took, got)
		}
		time.Sleep(2 * time.Second)
		if got := textOf(get(p, "/name?name=clock").Body.String()); !strings.Contains(got, "now attribute") || asked != 1 {
			t.Errorf("later, after %d questions: got\n%s", asked, got)
		}
	})
}

// TestRights hides what a person may not see.
func TestRights(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		for _, name := range []string{"secret", "open"} {
			n.Do(fsm.Command{Kind: fsm.KindRegister, Name: name, URI: "PYRO:x@h:1"}, fsm.Command{Kind: fsm.KindPutTopic, Name: name})
		}
		var calls uint64
		traffic := func() console.Traffic {
			calls += 100
			methods := []console.MethodCalls{{Object: "secret", Method: "pay", Count: calls}, {Object: "open", Method: "look", Count: calls}}
			return console.Traffic{Methods: methods, Connections: 7}
		}
		clients := func() []naming.ClientInfo { return []naming.ClientInfo{{Host: "10.0.0.8", Connections: 7}} }
		p := n.Serve(console.Options{Traffic: traffic, Clients: clients, Who: func(*http.Request) string { return "joe" }, Authorize: func(_ context.Context, action, name string) error {
			if strings.HasPrefix(name, "secret") || name == "*" {
				return fmt.Errorf("nobody may %s %s", action, name)
			}
			return nil
		}})
		synctest.Wait()
		for path, want := range map[string]string{
			"/names":                             "1 name open",
			"/names?q=h:1":                       "1 name with “h:1” in the name, a tag or an address. Show all open",
			"/names?q=secret":                    "0 names with “secret”",
			"/name?name=secret":                  "nobody may lookup secret",
			"/topic?name=secret":                 "nobody may subscribe secret",
			"/change?do=unregister&name=secret":  "nobody may lookup secret",
			"/change?do=unregister&name=secret2": "nobody may lookup secret",
		} {
			if got := textOf(get(p, path).Body.String()); !strings.Contains(got, want) {
				t.Errorf("%s: got no %q in\n%s", path, want, got)
			}
		}
		time.Sleep(time.Minute)
		if got := textOf(get(p, "/calls").Body.String()); strings.Contains(got, "secret") || strings.Contains(got, "10.0.0.8") || !strings.Contains(got, "look open") {
			t.Errorf("calls: got\n%s", got)
		}
		for i := range 99 { // with the visible one above they fill a page
			n.Do(fsm.Command{Kind: fsm.KindRegister, Name: fmt.Sprintf("p%02d", i), URI: "PYRO:x@h:1"})
		}
		n.Do(fsm.Command{Kind: fsm.KindRegister, Name: "z", URI: "PYRO:x@h:1"})
		if got := get(p, "/names").Body.String(); strings.Contains(got, "secret") || !strings.Contains(got, "after=p98") {
			t.Errorf("a page of names: want no secret, and a link to what follows p98, in\n%s", got)
		}
		if got := textOf(get(p, "/events").Body.String()); strings.Contains(got, "secret") || !strings.Contains(got, "open") {
			t.Errorf("topics: got\n%s", got)
		}
	})
}

func TestTopics(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		n.Do(fsm.Command{Kind: fsm.KindPutTopic, Name: "orders"},
			fsm.Command{Kind: fsm.KindPutCursor, Name: "orders", Cursor: &fsm.Cursor{Name: "billing"}},
			fsm.Command{Kind: fsm.KindAppend, Name: "orders", Events: []fsm.NewEvent{{Data: []byte("one")}, {Data: []byte("two")}}},
			fsm.Command{Kind: fsm.KindPutTopic, Name: naming.ReplicatedPrefix + "bank"})
		time.Sleep(time.Minute)
		p := n.Serve(console.Options{})
		synctest.Wait()
		for path, want := range map[string]string{
			"/events":            "Dead letters orders 2 ",
			"/topic?name=orders": "billing 2 60 s ago 0 0 workers",
			"/name?name=bank":    "A replicated object: the nodes keep its state, and forward its calls to the members.",
		} {
			if got := textOf(get(p, path).Body.String()); !strings.Contains(got, want) {
				t.Errorf("%s: got no %q in\n%s", path, want, got)
			}
		}
		if got := textOf(get(p, "/events").Body.String()); strings.Contains(got, "bank") {
			t.Errorf("the log of an object is a topic for people:\n%s", got)
		}
	})
}

func TestCalls(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		var total console.Traffic
		p := n.Serve(console.Options{
			Traffic: func() console.Traffic {
				total.Answered.Count, total.Answered.Took[3], total.Answered.Took[12] = total.Answered.Count+100, total.Answered.Took[3]+99, total.Answered.Took[12]+1
				total.Passed.Count, total.Passed.Took[0], total.Passed.Failed = total.Passed.Count+10, total.Passed.Took[0]+9, total.Passed.Failed+1
				total.Methods = []console.MethodCalls{{Object: "bank", Method: "pay", Count: total.Answered.Count, Failed: 2, Time: time.Duration(total.Answered.Count) * time.Millisecond}}
				total.Connections = 1200
				return total
			},
			Clients: func() []naming.ClientInfo {
				return []naming.ClientInfo{{Host: "10.0.0.8", Connections: 200}, {Name: "joe", Connections: 1000, Calls: 5000}}
			},
		})
		time.Sleep(20 * time.Second)
		n.Change("n2", func(h *naming.NodeHealth) { h.Alive = false })
		time.Sleep(70 * time.Second)
		for _, path := range []string{"/calls", "/calls?span=30m"} {
			got := textOf(get(p, path).Body.String())
			for _, want := range []string{
				"served 100 forwarded 10 failed 1.0", "Latency p50", "max 1.0 s",
				"Latency of forwarded calls", "node2 is unreachable", "pay bank 100 1 ms", "1,200 connections of clients, from Client Connections Calls joe 1,000 5,000 10.0.0.8 200 0",
			} {
				if !strings.Contains(got, want) {
					t.Errorf("%s: got no %q in\n%s", path, want, got)
				}
			}
		}
	})
}

// speaker is an event server with one topic.
type speaker struct{ events []console.Event }

func (s *speaker) Topics(context.Context) ([]console.Topic, error) {
	return []console.Topic{{Name: "chat", Subscribers: 2, Published: 3}}, nil
}
func (s *speaker) Latest(context.Context, string, int) ([]console.Event, error) { return s.events, nil }
func (s *speaker) Listen(_ context.Context, _ string, subscribed func(), heard func(console.Event)) error {
	subscribed()
	for _, e := range s.events {
		heard(e)
	}
	return errors.New("the event server\nhas gone")
}

// TestLiveEvents gets events as they come, of which there are too many to read.
func TestLiveEvents(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		s := new(speaker)
		for i := range 100 {
			s.events = append(s.events, console.Event{Number: uint64(i + 1), Time: time.Now(), Text: "a\nb"})
		}
		p := n.Serve(console.Options{Events: s})
		synctest.Wait()
		if got := textOf(get(p, "/events").Body.String()); !strings.Contains(got, "chat 2 3") {
			t.Errorf("got no topic chat in\n%s", got)
		}
		w := get(p, "/topic/live?name=chat")
		got := w.Body.String()
		if w.Header().Get("Content-Type") != "text/event-stream" || strings.Count(got, "\ndata: {") > 20 ||
			!strings.HasSuffix(got, "event: missed\ndata: 80\n\nevent: trouble\ndata: the event server has gone\n\n") {
			t.Errorf("got %v\n%s", w.Header(), got)
		}
	})
}

// person is somebody who uses the page.
type person struct {
	t    *testing.T
	page http.Handler
	name string
}

func (x *person) options(o console.Options) console.Options {
	o.Who = func(*http.Request) string { return x.name }
	o.SignIn = func(_ http.ResponseWriter, _ *http.Request, secret string) error {
		if secret != "sesame" {
			return errors.New("that is not the secret")
		}
		x.name = "joe"
		return nil
	}
	o.SignOut = func(http.ResponseWriter, *http.Request) { x.name = "" }
	return o
}

func (x *person) post(path string, form url.Values, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("POST", path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	x.page.ServeHTTP(w, r)
	return w
}

var field = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)">`)

// form returns the hidden fields of a page, as a browser would send them.
func form(page string) url.Values {
	values := url.Values{}
	for _, m := range field.FindAllStringSubmatch(page, -1) {
		values.Set(m[1], html.UnescapeString(m[2]))
	}
	return values
}

// TestChanges makes each change, from the question to what the page says afterwards.
func TestChanges(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		ask  string
		said []string
		did  string
		done func(n *consoletest.Node, l *consoletest.Load) bool
	}{
		"lead": {
			"/change?do=lead&node=n2", []string{"Make node2 the leader?", "None is lost."}, "node2 is now the leader.",
			func(n *consoletest.Node, _ *consoletest.Load) bool {
				return slices.Equal(n.Done(), []string{"transfer n2"})
			},
		},
		"remove a node": {
			"/change?do=remove-node&node=n3", []string{"2 of 3 nodes stay.", "One more failure stops writes.", "pyro-cluster cluster remove n3"}, "node3 was removed.",
			func(n *consoletest.Node, _ *consoletest.Load) bool {
				return slices.Equal(n.Done(), []string{"remove n3"})
			},
		},
		"drain": {
			"/change?do=drain", []string{"Drain node1?", "It transfers leadership"}, "node1 is drained.",
			func(_ *consoletest.Node, l *consoletest.Load) bool {
				return strings.HasPrefix(l.Out(), "drained by joe at ") && strings.HasSuffix(l.Out(), " (too old)")
			},
		},
		"unregister": {
			"/change?do=unregister&name=clock", []string{"Lookups of clock will fail."}, "clock is unregistered.",
			func(n *consoletest.Node, _ *consoletest.Load) bool { return n.LocalView().Count() == 1 },
		},
		"drain a member": {
			"/change?do=drain-member&name=bank&member=b", []string{"New calls of bank go to the other members"}, "h:2 is out of service.",
			func(n *consoletest.Node, _ *consoletest.Load) bool {
				g, _ := n.LocalView().Group("bank")
				return g.Members[1].IsDrained()
			},
		},
		"leave": {
			"/change?do=leave&name=bank&member=b", []string{"1 of 2 members stays, and 1 of them answers."}, "h:2 was removed from bank.",
			func(n *consoletest.Node, _ *consoletest.Load) bool {
				g, _ := n.LocalView().Group("bank")
				changes, _ := n.LocalView().Since(n.LocalView().Oldest())
				last := changes[len(changes)-1]
				return len(g.Members) == 1 && last.Actor == "joe" && last.Reason == "too old"
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *consoletest.Node) {
				furnish(n)
				x, l := &person{t: t, name: "joe"}, new(consoletest.Load)
				x.page = n.Serve(x.options(console.Options{Load: l}))
				synctest.Wait()
				asked := get(x.page, row.ask).Body.String()
				for _, want := range row.said {
					if !strings.Contains(textOf(asked), want) {
						t.Errorf("the question has no %q:\n%s", want, textOf(asked))
					}
				}
				answer := form(asked)
				answer.Set("reason", "too old")
				w := x.post("/change", answer)
				if w.Code != http.StatusSeeOther || !row.done(n, l) {
					t.Fatalf("got %d, done %v, out %q:\n%s", w.Code, n.Done(), l.Out(), textOf(w.Body.String()))
				}
				if page := get(x.page, w.Header().Get("Location")).Body.String(); !strings.Contains(page, html.EscapeString(row.did)) {
					t.Errorf("%s does not say %q", w.Header().Get("Location"), row.did)
				}
			})
		})
	}
}

func furnish(n *consoletest.Node) {
	n.Do(fsm.Command{Kind: fsm.KindRegister, Name: "clock", URI: "PYRO:x@h:9"},
		fsm.Command{Kind: fsm.KindJoin, Name: "bank", Member: fsm.Member{ID: "a", URI: "PYRO:a@h:1"}},
		fsm.Command{Kind: fsm.KindJoin, Name: "bank", Member: fsm.Member{ID: "b", URI: "PYRO:b@h:2"}})
}

// TestDrained has a node that is drained lose the leadership again and again.
func TestDrained(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		l := new(consoletest.Load)
		l.Drain("drained by joe")
		n.Change("n1", func(h *naming.NodeHealth) { h.Ready, h.Reason = false, l.Out() })
		p := n.Serve(console.Options{Load: l})
		time.Sleep(5 * time.Second)
		if got := n.Done(); !slices.Equal(got, []string{"transfer n2"}) {
			t.Errorf("got %v, want one transfer", got)
		}
		if got := textOf(get(p, "/").Body.String()); !strings.Contains(got, "node1 was drained by joe. Undo that with pyro-cluster cluster undrain node1") || !strings.Contains(got, "Running, with 1 note") {
			t.Errorf("got\n%s", got)
		}
	})
}

// TestRefusedChanges tries what must not change anything.
func TestRefusedChanges(t *testing.T) {
	t.Parallel()
	const unregister = "/change?do=unregister&name=clock"
	for name, row := range map[string]struct {
		ask    string
		before func(n *consoletest.Node, x *person, f url.Values) // between the question and the answer
		header []string
		may    error
		code   int
		want   string
	}{
		"nobody has signed in": {ask: unregister, before: func(_ *consoletest.Node, x *person, _ url.Values) { x.name = "" }, code: 403, want: "Sign in first."},
		"somebody else":        {ask: unregister, before: func(_ *consoletest.Node, x *person, _ url.Values) { x.name = "eve" }, code: 200, want: "Nothing was changed."},
		"without a token":      {ask: unregister, before: func(_ *consoletest.Node, _ *person, f url.Values) { f.Del("token") }, code: 200, want: "Nothing was changed."},
		"the token of another": {ask: unregister, before: func(_ *consoletest.Node, _ *person, f url.Values) { f.Set("name", "bank") }, code: 200, want: "Nothing was changed."},
		"from another site":    {ask: unregister, header: []string{"Origin", "http://elsewhere.example", "Sec-Fetch-Site", "cross-site"}, code: 403, want: ""},
		"without the right":    {ask: unregister, may: errors.New("joe may not remove clock"), code: 403, want: "joe may not remove clock"},
		"it is gone": {ask: unregister, before: func(n *consoletest.Node, _ *person, _ url.Values) {
			n.Do(fsm.Command{Kind: fsm.KindRemove, Names: []string{"clock"}})
		}, code: 404, want: "it is not there any more"},
		"it has become worse": {
			ask: "/change?do=remove-node&node=n3",
			before: func(n *consoletest.Node, _ *person, _ url.Values) {
				n.Change("n2", func(h *naming.NodeHealth) { h.Alive = false })
				time.Sleep(2 * time.Second)
			},
			code: 200, want: "This cannot be done now. Only 1 of the other 2 nodes would be reachable, which is not a quorum.",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *consoletest.Node) {
				furnish(n)
				x, asked := &person{t: t, name: "joe"}, false
				x.page = n.Serve(x.options(console.Options{Authorize: func(context.Context, string, string) error {
					if asked {
						return row.may
					}
					return nil
				}}))
				synctest.Wait()
				f := form(get(x.page, row.ask).Body.String())
				asked = true
				if row.before != nil {
					row.before(n, x, f)
				}
				before := n.LocalView().Revision()
				w := x.post("/change", f, row.header...)
				if got := textOf(w.Body.String()); w.Code != row.code || !strings.Contains(got, row.want) {
					t.Errorf("got %d, want %d and %q:\n%s", w.Code, row.code, row.want, got)
				}
				if n.LocalView().Revision() != before || len(n.Done()) > 0 {
					t.Errorf("something was changed: %v", n.Done())
				}
			})
		})
	}
}

func TestSignIn(t *testing.T) {
	inBubble(t, func(t *testing.T, n *consoletest.Node) {
		furnish(n)
		x := &person{t: t}
		x.page = n.Serve(x.options(console.Options{}))
		synctest.Wait()
		w := get(x.page, "/change?do=unregister&name=clock")
		to := w.Header().Get("Location")
		if w.Code != http.StatusSeeOther || !strings.HasPrefix(to, "/sign-in?next=") {
			t.Fatalf("a change without a name: got %d to %q, want the page to sign in", w.Code, to)
		}
		body := get(x.page, to).Body.String()
		if strings.Contains(body, "next=%2fsign-in") {
			t.Errorf("the page to sign in leads to itself:\n%s", body)
		}
		f := form(body)
		f.Set("secret", "guess")
		if w := x.post("/sign-in", f); w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), "that is not the secret") {
			t.Errorf("a wrong secret: got %d\n%s", w.Code, w.Body)
		}
		f.Set("secret", "sesame")
		if w := x.post("/sign-in", f); w.Header().Get("Location") != "/change?do=unregister&name=clock" || x.name != "joe" {
			t.Errorf("the secret: got to %q as %q", w.Header().Get("Location"), x.name)
		}
		for _, next := range []string{"//elsewhere.example", "https://elsewhere.example", `/\elsewhere.example`, "/\t/elsewhere.example"} {
			if w := x.post("/sign-in", url.Values{"secret": {"sesame"}, "next": {next}}); w.Header().Get("Location") != "/" {
				t.Errorf("next %q: got to %q, want /", next, w.Header().Get("Location"))
			}
		}
		x.post("/sign-out", nil)
		if x.name != "" {
			t.Errorf("after signing out: got %q", x.name)
		}
	})
}

// TestStarting asks a node that has not read its log yet.
func TestStarting(t *testing.T) {
	t.Parallel()
	p := console.New(console.Options{Facts: func() console.Facts { return console.Facts{} }})
	for _, path := range []string{"/", "/services", "/locks", "/names", "/name?name=a", "/events", "/topic?name=a", "/calls", "/change?do=drain"} {
		w := get(p, path)
		if got := textOf(w.Body.String()); !strings.Contains(got, "starting") && path != "/calls" && w.Code != http.StatusSeeOther {
			t.Errorf("%s: got %d %s", path, w.Code, got)
		}
	}
}

// TestHeaders looks at what tells browsers to load nothing from elsewhere.
func TestHeaders(t *testing.T) {
	t.Parallel()
	p := console.New(console.Options{Facts: func() console.Facts { return console.Facts{} }})
	page := get(p, "/")
	if csp := page.Header().Get("Content-Security-Policy"); !strings.HasPrefix(csp, "default-src 'none'") || strings.Contains(csp, "unsafe") {
		t.Errorf("got the policy %q", csp)
	}
	for _, m := range regexp.MustCompile(`(?:src|href)="(/assets/[^"]*)"`).FindAllStringSubmatch(page.Body.String(), -1) {
		if w := get(p, m[1]); w.Code != http.StatusOK || !strings.Contains(w.Header().Get("Cache-Control"), "immutable") {
			t.Errorf("%s: got %d %v", m[1], w.Code, w.Header())
		}
	}
	for _, path := range []string{"/assets/", "/assets/../console.go", "/assets/none", "/nowhere"} {
		if w := get(p, path); w.Code == http.StatusOK {
			t.Errorf("%s: got a page", path)
		}
	}
}
