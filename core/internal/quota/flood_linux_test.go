package quota_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// callerJob makes this program a client: "FROM CONNECTIONS CALLS URI".  It makes so many calls
// through each connection, one after the other.
const callerJob = "PCLUSTER_TEST_CALLER"

func TestMain(m *testing.M) {
	job := os.Getenv(callerJob)
	if job == "" {
		goleak.VerifyTestMain(m)
		return
	}
	if err := call(strings.Fields(job)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func call(job []string) error {
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(job[0])}}
	conns, err := strconv.Atoi(job[1])
	if err != nil {
		return err
	}
	calls, err := strconv.Atoi(job[2])
	if err != nil {
		return err
	}
	uri, err := python.ParseURI(job[3])
	if err != nil {
		return err
	}
	proxies := make([]*core.Proxy, conns)
	for i := range proxies {
		proxies[i] = core.NewProxy(uri, core.ProxyOptions{Plain: true, Dial: from.DialContext})
		if err := proxies[i].Ping(context.Background()); err != nil {
			return err
		}
	}
	var all sync.WaitGroup
	for _, p := range proxies {
		all.Go(func() {
			for range calls {
				if p.Call(context.Background(), "work", nil) != nil {
					return // the test has ended
				}
			}
		})
	}
	all.Wait()
	return nil
}

// TestFlood has a program call without pause through 300 connections, and another one through a
// single connection.  The server has more to do than it can.
func TestFlood(t *testing.T) {
	const conns, calls = 300, 300
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var flood atomic.Int64
	busy := make(chan struct{}) // closed when all connections of the flood call
	uri, err := d.Register("worker", &expose.Servant{Class: "Worker", Methods: []expose.Method{{Name: "work", Func: func(ctx context.Context, _ []any) (any, error) {
		if strings.HasPrefix(core.CallInfoFrom(ctx).Peer.String(), "127.0.0.2:") {
			if flood.Add(1) == 10*conns {
				close(busy)
			}
		}
		for start := time.Now(); time.Since(start) < 20*time.Microsecond; {
		}
		return nil, nil
	}}}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.Background()) }()
	defer func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()
	program := func(from string, conns, calls int) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), os.Args[0])
		cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %d %d %s", callerJob, from, conns, calls, uri))
		cmd.Stderr = os.Stderr
		return cmd
	}
	greedy := program("127.0.0.2", conns, 1<<40)
	if err := greedy.Start(); err != nil {
		t.Fatal(err)
	}
	defer greedy.Wait()
	defer greedy.Process.Kill()
	<-busy
	before := flood.Load()
	if err := program("127.0.0.3", 1, calls).Run(); err != nil {
		t.Fatal(err)
	}
	ratio := float64(flood.Load()-before) / calls
	t.Logf("%.0f calls of the flood for each of the other client", ratio)
	if ratio > conns/5 {
		t.Errorf("a client with %d connections had %.0f calls for each of a client with one", conns, ratio)
	}
}
