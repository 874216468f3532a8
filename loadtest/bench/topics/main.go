// Command topics compares the durable topics of this project with NATS JetStream on the same
// machine: three server processes each, which sync every event to the disk before they acknowledge
// it.
//
//	go build -o bin/pyro-cluster ./cmd/pyro-cluster
//	go run ./loadtest/bench/topics [-rounds 3] [-duration 3s] [-work P1,P64] [-systems jetstream]
//
// The works:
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
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
)

// system is one of those compared.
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

type settings struct {
	rounds   int
	duration time.Duration
	program  string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "topics:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 2 && args[0] == natsArgument {
		return serveNATS(ctx, args[1])
	}
	var s settings
	fs := flag.NewFlagSet("topics", flag.ContinueOnError)
	fs.IntVar(&s.rounds, "rounds", 3, "how often each system does each work, in turn with the others")
	fs.DurationVar(&s.duration, "duration", 3*time.Second, "time measured")
	fs.StringVar(&s.program, "program", filepath.Join("bin", "pyro-cluster"), "the program pyro-cluster")
	works := fs.String("work", "P1,P64,P256,L,F", "`works` to do")
	names := fs.String("systems", "pyro-cluster,pyro-cluster-wal,jetstream,rawtcp,rawtcp+disks", "`systems` to compare")
	if err := fs.Parse(args); err != nil {
		return err
	}
	results := map[string][]string{}
	for range s.rounds {
		for name := range strings.SplitSeq(*names, ",") {
			if err := s.measure(ctx, name, strings.Split(*works, ","), results); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	for _, key := range slices.Sorted(func(yield func(string) bool) {
		for key := range results {
			if !yield(key) {
				return
			}
		}
	}) {
		fmt.Fprintf(w, "%s\t%s\n", key, strings.Join(results[key], "\t"))
	}
	return w.Flush()
}

// measure starts a system, lets it do all works, and adds a column of results.
func (s *settings) measure(ctx context.Context, name string, works []string, results map[string][]string) error {
	systems := map[string]system{
		"pyro-cluster": &pyroCluster{program: s.program}, "jetstream": &jetStream{},
		"pyro-cluster-wal": &pyroCluster{program: s.program, flags: []string{"--log-store", "wal"}},
		"rawtcp":           &rawTCP{}, "rawtcp+disks": &rawTCP{disks: 3},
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
		f, ok := map[string]func(context.Context, system) (string, error){
			"P1": s.publish(1), "P64": s.publish(64), "P256": s.publish(256), "L": s.latency, "F": s.fanOut,
		}[work]
		if !ok {
			return fmt.Errorf("no such work: %s", work)
		}
		if _, isRaw := sys.(*rawTCP); isRaw && work != "F" {
			continue
		}
		result, err := f(ctx, sys)
		if err != nil {
			return fmt.Errorf("%s: %w", work, err)
		}
		fmt.Fprintln(os.Stderr, name, work, result)
		results[work+" "+name] = append(results[work+" "+name], result)
	}
	return nil
}

// publish returns the work of n publishers.
func (s *settings) publish(n int) func(context.Context, system) (string, error) {
	return func(ctx context.Context, sys system) (string, error) {
		var published atomic.Int64
		var failure atomic.Pointer[error]
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var wg sync.WaitGroup
		for range n {
			publish, stop, err := sys.publisher(ctx)
			if err != nil {
				return "", err
			}
			defer stop()
			wg.Go(func() {
				for ctx.Err() == nil {
					if err := publish(ctx, make([]byte, small)); err == nil {
						published.Add(1)
					} else if ctx.Err() == nil {
						failure.Store(&err)
						return
					}
				}
			})
		}
		time.Sleep(s.duration / 3) // to warm up
		before, began := published.Load(), time.Now()
		time.Sleep(s.duration)
		rate := float64(published.Load()-before) / time.Since(began).Seconds()
		cancel()
		wg.Wait()
		if err := failure.Load(); err != nil {
			return "", *err
		}
		return fmt.Sprintf("%.0f/s", rate), nil
	}
}

func (s *settings) latency(ctx context.Context, sys system) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	publish, stop, err := sys.publisher(ctx)
	if err != nil {
		return "", err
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
		return "", err
	}
	var wg sync.WaitGroup
	n := int(s.duration / time.Millisecond)
	for i := range n {
		due := time.Duration(i) * time.Millisecond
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
		return "", errors.Join(fmt.Errorf("%d of %d events came", len(took), n), err)
	}
	slices.Sort(took)
	return fmt.Sprintf("%.2f/%.2fms", ms(took[n/2]), ms(took[n*99/100])), nil
}

func ms(d time.Duration) float64 { return float64(d) / 1e6 }

func (s *settings) fanOut(ctx context.Context, sys system) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var arrived atomic.Int64
	for range 10 {
		if err := sys.subscriber(ctx, false, func(b []byte) { arrived.Add(int64(len(b))) }); err != nil {
			return "", err
		}
	}
	publish, stop, err := sys.publisher(ctx)
	if err != nil {
		return "", err
	}
	defer stop()
	began, published := time.Now(), int64(0)
	for payload := make([]byte, large); time.Since(began) < s.duration; published += large {
		if err := publish(ctx, payload); err != nil {
			return "", err
		}
	}
	for arrived.Load() < 10*published && time.Since(began) < 10*s.duration {
		time.Sleep(time.Millisecond)
	}
	return fmt.Sprintf("%.0fMB/s", float64(arrived.Load())/time.Since(began).Seconds()/1e6), nil
}
