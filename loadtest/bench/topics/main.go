// Command topics compares the durable topics of this project with NATS JetStream on the same
// machine: three server processes each, which sync every event to the disk before they acknowledge
// it.
//
//	go build -o bin/pyro-cluster ./cmd/pyro-cluster
//	go run ./loadtest/bench/topics [-rounds 5] [-duration 3s] [-work P1,P64] [-systems jetstream]
//
// The workloads:
//
//	P1, P64, P256  1, 64 or 256 publishers with a connection each publish 128 bytes and wait for the
//	               acknowledgement: events per second
//	L              one publisher makes 1,000 events per second for one durable subscriber, which
//	               acknowledges each: time from the publisher to the subscriber, median and 99th percentile
//	F              one publisher makes events of 1 MiB for ten subscribers without acknowledgements:
//	               bytes per second that arrive, over all subscribers; also by raw TCP, without
//	               and with three files that each event is synced to
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

// system is one of the compared systems.
type system interface {
	// start starts three nodes with their data in dir, and makes the topic.  stop ends them.
	start(ctx context.Context, dir string) (stop func(), err error)
	// publisher returns a function that publishes and waits for the acknowledgement, over a
	// connection of its own.
	publisher(ctx context.Context) (publish func(context.Context, []byte) error, stop func(), err error)
	// subscriber calls event for each event from now on, until ctx ends.  It acknowledges each if
	// durable is true.
	subscriber(ctx context.Context, durable bool, event func([]byte)) error
}

const (
	small = 128
	large = 1 << 20
)

type settings struct{ measure.Settings }

// result is one figure of a workload.
type result struct {
	row   string
	value float64
}

func main() { measure.Main(run) }

func run(ctx context.Context, args []string) error {
	if len(args) == 2 && args[0] == natsArgument {
		return serveNATS(ctx, args[1])
	}
	var s settings
	fs := flag.NewFlagSet("topics", flag.ContinueOnError)
	works := fs.String("work", "P1,P64,P256,L,F", "`workloads` to run")
	names := fs.String("systems", "pyro-cluster,jetstream,rawtcp,rawtcp+disks", "`systems` to compare")
	if err := s.Parse(fs, args); err != nil {
		return err
	}
	results := &measure.Table{Title: "Durable topics (NATS " + server.VERSION + ")", Peer: "jetstream", Progress: os.Stderr}
	for range s.Rounds {
		for name := range strings.SplitSeq(*names, ",") {
			if err := s.round(ctx, name, strings.Split(*works, ","), results); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return results.Print(os.Stdout)
}

// round starts a system, runs all workloads, and adds their results.
func (s *settings) round(ctx context.Context, name string, works []string, results *measure.Table) error {
	systems := map[string]system{
		"pyro-cluster": &pyroCluster{program: s.Program}, "jetstream": &jetStream{},
		"rawtcp": &rawTCP{}, "rawtcp+disks": &rawTCP{disks: 3},
	}
	sys, ok := systems[name]
	if !ok {
		return errors.New("no such system")
	}
	dir, err := spawn.TempDir("topics")
	if err != nil {
		return err
	}
	defer dir.Remove()
	stop, err := sys.start(ctx, dir.Path)
	if err != nil {
		return err
	}
	defer stop()
	for _, work := range works {
		f, ok := map[string]func(context.Context, system) ([]result, error){
			"P1": s.publish(1), "P64": s.publish(64), "P256": s.publish(256), "L": s.latency, "F": s.fanOut,
		}[work]
		if !ok {
			return fmt.Errorf("no such work: %s", work)
		}
		if _, isRaw := sys.(*rawTCP); isRaw && work != "F" {
			continue
		}
		figures, err := f(ctx, sys)
		if err != nil {
			return fmt.Errorf("%s: %w", work, err)
		}
		for _, r := range figures {
			results.Add(r.row, name, r.value)
		}
	}
	return nil
}

// publish returns a workload with n publishers.
func (s *settings) publish(n int) func(context.Context, system) ([]result, error) {
	return func(ctx context.Context, sys system) ([]result, error) {
		ops := make([]measure.Op, n)
		for i := range ops {
			publish, stop, err := sys.publisher(ctx)
			if err != nil {
				return nil, err
			}
			defer stop()
			ops[i] = func(ctx context.Context) error { return publish(ctx, make([]byte, small)) }
		}
		rate, err := measure.Rate(ctx, s.Duration, ops)
		return []result{{fmt.Sprint("publishes/s, publishers=", n), rate}}, err
	}
}

func (s *settings) latency(ctx context.Context, sys system) ([]result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	publish, stop, err := sys.publisher(ctx)
	if err != nil {
		return nil, err
	}
	defer stop()
	var mu sync.Mutex
	var took []time.Duration
	epoch := time.Now()
	err = sys.subscriber(ctx, true, func(b []byte) {
		mu.Lock()
		defer mu.Unlock()
		took = append(took, time.Since(epoch)-time.Duration(binary.BigEndian.Uint64(b)))
	})
	if err != nil {
		return nil, err
	}
	var wg sync.WaitGroup
	n := int(s.Duration / time.Millisecond)
	subscribed := time.Since(epoch) // subscribing is not part of any event's latency
	for i := range n {
		due := subscribed + time.Duration(i)*time.Millisecond
		time.Sleep(due - time.Since(epoch))
		wg.Go(func() {
			b := make([]byte, small)
			binary.BigEndian.PutUint64(b, uint64(due))
			if failed := publish(ctx, b); failed != nil {
				mu.Lock()
				defer mu.Unlock()
				err = errors.Join(err, failed)
			}
		})
	}
	wg.Wait()
	for range 100 {
		mu.Lock()
		arrived := len(took)
		mu.Unlock()
		if arrived >= n {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	mu.Lock()
	defer mu.Unlock()
	if len(took) < n || err != nil {
		return nil, errors.Join(fmt.Errorf("%d of %d events came", len(took), n), err)
	}
	slices.Sort(took)
	return []result{{"latency p50, ms (lower is better)", ms(took[n/2])}, {"latency p99, ms (lower is better)", ms(took[n*99/100])}}, nil
}

func ms(d time.Duration) float64 { return float64(d) / 1e6 }

func (s *settings) fanOut(ctx context.Context, sys system) ([]result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var arrived atomic.Int64
	for range 10 {
		if err := sys.subscriber(ctx, false, func(b []byte) { arrived.Add(int64(len(b))) }); err != nil {
			return nil, err
		}
	}
	publish, stop, err := sys.publisher(ctx)
	if err != nil {
		return nil, err
	}
	defer stop()
	began, published := time.Now(), int64(0)
	for payload := make([]byte, large); time.Since(began) < s.Duration; published += large {
		if err := publish(ctx, payload); err != nil {
			return nil, err
		}
	}
	for arrived.Load() < 10*published && time.Since(began) < 10*s.Duration {
		time.Sleep(time.Millisecond)
	}
	return []result{{"fan-out, MB/s", float64(arrived.Load()) / time.Since(began).Seconds() / 1e6}}, nil
}
