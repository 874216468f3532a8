package cluster

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// refusal returns the text with which a node refuses a connection for reasons of TLS, empty if it
// does something else.
func refusal(t testing.TB, c net.Conn) string {
	t.Helper()
	_, body, err := transport.ReadHandshake(c)
	var r transport.Reply
	if err := errors.Join(err, r.Parse(body)); err != nil || r.Status != transport.StatusInsecure {
		t.Errorf("got %+v, %v, want status %d", r, err, transport.StatusInsecure)
	}
	if r.ID != "" || r.Cluster != "" {
		t.Errorf("a stranger learns node %q and cluster %q", r.ID, r.Cluster)
	}
	return r.Text
}

// logged is a log that tests can read.
type logged struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logged) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logged) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

// TestOnlyNodesAreNodes: a certificate of the same CA is not enough, whichever side shows
// it.
func TestOnlyNodesAreNodes(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		ours := newCA(t)
		var log logged
		const uri = "pyro-cluster:node:prod"
		node := newCluster(t, 1, func(_ int, o *Options) {
			o.NodeURI, o.TLS = uri, ours.configWith(t, o.Listen, DefaultNodeURI, uri) // one of several will do
			o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})[0]
		hello := transport.Hello{Kind: transport.KindRequest, Group: transport.RegistryGroup}
		for name, row := range map[string]struct {
			uris []string
			want string
		}{
			"object server":            {nil, "lacks URI:" + uri},
			"node of another cluster":  {[]string{DefaultNodeURI, "pyro-cluster:node:test"}, "lacks URI:" + uri},
			"name that begins like it": {[]string{uri + "x"}, "lacks URI:" + uri},
			"node":                     {[]string{uri}, ""},
		} {
			config := ours.configWith(t, node.Address(), row.uris...)
			config.ServerName, _, _ = net.SplitHostPort(node.Address())
			c := tls.Client(dialRaw(t, node), config)
			if err := transport.WriteHandshake(c, hello.Append(nil)); err != nil {
				t.Fatal(err)
			}
			if row.want == "" {
				_, body, err := transport.ReadHandshake(c)
				var r transport.Reply
				if err := errors.Join(err, r.Parse(body)); err != nil || r.Status != transport.StatusOK {
					t.Errorf("%s: got %+v, %v, want to be let in", name, r, err)
				}
				continue
			}
			if got := refusal(t, c); !strings.Contains(got, row.want) {
				t.Errorf("%s: got %q, want %q", name, got, row.want)
			}

			// The other way round: it answers where a node is looked for.
			fake := tls.NewListener(listenAt(t, "127.0.0.1:0"), config)
			config.Certificates = ours.configWith(t, fake.Addr().String(), row.uris...).Certificates
			told := make(chan error, 1)
			go func() {
				c, err := fake.Accept()
				if err == nil {
					_, err = c.Read(make([]byte, 1))
					c.Close()
				}
				told <- err
			}()
			if _, _, err := node.port.Connect(t.Context(), transport.KindRequest, fake.Addr().String(), ""); err == nil || !strings.Contains(err.Error(), row.want) {
				t.Errorf("%s as server: got %v, want %q", name, err, row.want)
			}
			if err := <-told; err == nil {
				t.Errorf("%s as server: it was told something", name)
			}
		}
		eventually(t, "warnings of both directions", func() error {
			if a, b := log.count("cluster: connection refused"), log.count("cluster: cannot talk to a node"); a == 0 || b == 0 {
				return fmt.Errorf("%d and %d", a, b)
			}
			return nil
		})

		o := testOptions(t, freeAddresses(t, 1)[0], 1, nil)
		o.TLS = ours.configWith(t, o.Listen)
		if _, err := Open(t.Context(), o); err == nil || !strings.Contains(err.Error(), "issue one that has it") {
			t.Errorf("node with the certificate of an object server: got %v", err)
		}
	})
}

// TestTLSOptional has nodes of each kind dial nodes of each kind.
func TestTLSOptional(t *testing.T) {
	t.Parallel()
	ours, theirs := newCA(t), newCA(t)
	kinds := map[string]func(o *Options){
		"plain":    func(*Options) {},
		"optional": func(o *Options) { o.TLS, o.TLSOptional = ours.config(t, o.Listen), true },
		"required": func(o *Options) { o.TLS = ours.config(t, o.Listen) },
		// of another CA
		"stranger": func(o *Options) { o.TLS, o.TLSOptional = theirs.config(t, o.Listen), true },
	}
	for _, row := range []struct{ from, to, want string }{
		{"plain", "plain", "plain"},
		{"plain", "optional", "plain"},
		{"plain", "required", transport.ErrNeedsTLS.Error()},
		{"optional", "plain", "plain"},
		{"optional", "optional", "TLS"},
		{"optional", "required", "TLS"},
		{"required", "plain", "it takes no TLS"},
		{"required", "optional", "TLS"},
		{"required", "required", "TLS"},
		// Certificates that are refused are no reason to do without.
		{"optional", "stranger", "unknown authority"},
		{"stranger", "optional", "unknown authority"},
	} {
		t.Run(row.from+" to "+row.to, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				var nodes []*Node
				for i, kind := range []string{row.from, row.to} {
					o := testOptions(t, freeAddresses(t, 2)[i], 0, nil) // never forms a cluster
					kinds[kind](&o)
					nodes = append(nodes, open(t, o))
				}
				conn, _, err := nodes[0].port.Connect(t.Context(), transport.KindRequest, nodes[1].Address(), nodes[1].ID())
				got := "plain"
				if err != nil {
					got = err.Error()
				} else if _, is := conn.(*tls.Conn); is {
					got = "TLS"
				}
				if !strings.Contains(got, row.want) {
					t.Errorf("got %q, want %q", got, row.want)
				}
				if err != nil {
					return
				}
				// The nodes may have connections of their own by now.  This one has two ends.
				ends := func() (open, plain int) {
					for i, addresses := range [][2]string{{conn.LocalAddr().String(), conn.RemoteAddr().String()}, {conn.RemoteAddr().String(), conn.LocalAddr().String()}} {
						for c, isPlain := range nodes[i].port.Conns() {
							if c.LocalAddr().String() == addresses[0] && c.RemoteAddr().String() == addresses[1] {
								open++
								if isPlain {
									plain++
								}
							}
						}
					}
					return open, plain
				}
				want := 0
				if got == "plain" {
					want = 2
				}
				eventually(t, "both count it if it is plain", func() error {
					if open, plain := ends(); open != 2 || plain != want {
						return fmt.Errorf("%d ends are open and %d count as plain, want 2 and %d", open, plain, want)
					}
					return nil
				})
				conn.Close()
				eventually(t, "neither counts it", func() error {
					if open, _ := ends(); open > 0 {
						return fmt.Errorf("%d ends are open", open)
					}
					return nil
				})
			})
		})
	}
}

func TestTLSOptions(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		ours := newCA(t)
		for _, row := range []struct {
			name   string
			change func(*Options)
			want   string
		}{
			{"optional without certificates", func(o *Options) { o.TLSOptional = true }, "without certificates"},
			{"no URI", func(o *Options) { o.NodeURI = "node" }, "want a URI such as"},
			{"optional on a network", func(o *Options) { o.TLS, o.TLSOptional = ours.config(t, o.Listen), true }, "would be plain TCP"},
			{"optional on a network, allowed", func(o *Options) { o.TLS, o.TLSOptional, o.Insecure = ours.config(t, o.Listen), true, true }, ""},
			{"required on a network", func(o *Options) { o.TLS = ours.config(t, o.Listen) }, ""},
		} {
			o := testOptions(t, "192.0.2.1:1", 1, nil)
			row.change(&o)
			if err := o.check(); row.want == "" && err != nil || !strings.Contains(fmt.Sprint(err), row.want) {
				t.Errorf("%s: got %v, want %q", row.name, err, row.want)
			}
		}
	})
}
