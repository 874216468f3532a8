//go:build upgrade

package chaos

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/releases"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

const shopPackage = "internal/e2e/chaos/testdata/shop"

// TestUpgradeGoReplicas takes the replicas of an object from the last release to today's code and back,
// one at a time and on the same ports.  After each step every earlier call is retried.  In active mode the way
// back needs a graceful stop of all replicas.
func TestUpgradeGoReplicas(t *testing.T) {
	present := e2e.Build(t, shopPackage)
	old := buildShopAt(t, releases.Last().Commit)
	for _, mode := range []string{"active", "primary"} {
		t.Run(mode, func(t *testing.T) { upgradeAndRollBackShop(t, mode, old, present) })
	}
}

func upgradeAndRollBackShop(t *testing.T, mode, old, present string) {
	t.Parallel()
	s := openShop(t, mode)
	for i := range s.replicas {
		s.start(i, old)
	}
	s.sell(20)

	// The old primary stays to the end of the upgrade, and the new one to the end of the
	// rollback.  Each then crashes, so that the other version has only its log.
	s.replace(1, syscall.SIGTERM, present)
	s.wantAlive(1)
	s.replace(0, syscall.SIGKILL, present)
	s.awaitSmallWrites()
	if mode == "primary" {
		s.replace(0, syscall.SIGTERM, old)
		s.replace(1, syscall.SIGKILL, old)
	} else {
		s.stop(0, syscall.SIGTERM)
		s.replace(1, syscall.SIGTERM, old)
		s.fenceOffStraggler(1, present)
		s.replace(0, syscall.SIGTERM, old)
		s.replace(1, syscall.SIGTERM, old)
	}

	// All replicas stop gracefully before the rollback.
	s.replace(1, syscall.SIGTERM, present)
	s.replace(0, syscall.SIGTERM, present)
	s.awaitSmallWrites()
	s.stop(1, syscall.SIGTERM)
	s.replace(0, syscall.SIGTERM, old)

	// Today's nodes must let the replicas of a release trim their topics.
	s.awaitTrimming()
	s.replace(0, syscall.SIGTERM, old)
}

// buildShopAt builds today's testdata/shop with the library of a release.
func buildShopAt(t *testing.T, commit string) string {
	t.Helper()
	const script = `git archive "$1" | tar -x -C "$2" && cp -r "$3" "$2/shop" &&
		CGO_ENABLED=0 GOWORK=off go build -C "$2" -trimpath -buildvcs=false -o program ./shop`
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", commit, dir, shopPackage)
	cmd.Dir = e2e.Path(".")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the shop at %s: %v\n%s", commit, err, out)
	}
	return filepath.Join(dir, "program")
}

// shop is a node, two replicas of testdata/shop, and the clients that have called them.
type shop struct {
	t        *testing.T
	mode     string
	cluster  *servertest.Cluster
	proxy    *failover.Proxy
	replicas [2]struct {
		address string
		cmd     *exec.Cmd // nil while it is down
	}
	sold []failover.Number // the idempotency key of each invoice
}

func openShop(t *testing.T, mode string) *shop {
	s := &shop{t: t, mode: mode, cluster: servertest.Start(t, 1)}
	s.proxy = failover.New("shop", s.cluster.Client(), failover.Options{SilenceTimeout: 10 * time.Second})
	t.Cleanup(func() { s.proxy.Close() })
	for i := range s.replicas {
		s.replicas[i].address = testport.Address(t)
		t.Cleanup(func() { s.stop(i, syscall.SIGKILL) })
	}
	return s
}

func (s *shop) start(i int, program string) {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), program, s.cluster.Addrs()[0], s.replicas[i].address, s.mode)
	cmd.Stderr = s.t.Output()
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.replicas[i].cmd = cmd
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		s.t.Fatalf("replica %d of %s does not serve: %v", i, program, err)
	}
}

func (s *shop) stop(i int, signal syscall.Signal) {
	if cmd := s.replicas[i].cmd; cmd != nil {
		cmd.Process.Signal(signal)
		cmd.Wait()
		s.replicas[i].cmd = nil
	}
}

// replace restarts a replica with another program.  After a crash the other replica first has to
// serve alone.
func (s *shop) replace(i int, signal syscall.Signal, program string) {
	s.t.Helper()
	s.stop(i, signal)
	if signal == syscall.SIGKILL {
		s.retryAll()
	}
	s.start(i, program)
	s.retryAll()
	s.sell(3)
}

// wantAlive is the readiness probe that the manual of 0.10 describes.
func (s *shop) wantAlive(i int) {
	s.t.Helper()
	members, err := s.cluster.Client().Members(s.t.Context(), "shop")
	isReady := func(m naming.MemberHealth) bool { return m.Alive && strings.HasSuffix(m.URI, s.replicas[i].address) }
	if err != nil || !slices.ContainsFunc(members, isReady) {
		s.t.Fatalf("replica %d is not alive among %+v, %v", i, members, err)
	}
}

// fenceOffStraggler has today's code take over from the only replica while that is frozen.  The old replica must exit
// when it wakes up.
func (s *shop) fenceOffStraggler(i int, present string) {
	s.t.Helper()
	straggler := s.replicas[i].cmd
	straggler.Process.Signal(syscall.SIGSTOP)
	s.start(1-i, present)
	s.sell(3)
	straggler.Process.Signal(syscall.SIGCONT)
	if err := straggler.Wait(); err == nil {
		s.t.Fatal("the straggler has ended without an error")
	}
	s.replicas[i].cmd = nil
	s.retryAll()
}

// sell has that many clients make one call each.
func (s *shop) sell(clients int) {
	s.t.Helper()
	for range clients {
		key, _ := new(failover.Numbers).Next()
		s.sold = append(s.sold, key)
		s.wantInvoice(key, len(s.sold))
	}
}

func (s *shop) retryAll() {
	s.t.Helper()
	for i, key := range s.sold {
		s.wantInvoice(key, i+1)
	}
}

func (s *shop) wantInvoice(key failover.Number, want int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 30*time.Second)
	defer cancel()
	var text string
	err := s.proxy.Call(key.Context(ctx), "invoice", &text)
	if got, _, _ := strings.Cut(text, "\n"); got != fmt.Sprint(want) || err != nil {
		s.t.Fatalf("got invoice %q, %v, want %d", got, err, want)
	}
}

// awaitSmallWrites sells until a write is no larger than two replies.
func (s *shop) awaitSmallWrites() {
	s.t.Helper()
	topics, err := events.NewClient(s.cluster.Addrs(), events.ClientOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	defer topics.Close()
	logBytes := func() int64 {
		status, err := topics.TopicStatus(s.t.Context(), "replica.shop")
		if err != nil {
			s.t.Fatal(err)
		}
		return status.Bytes
	}
	for range 100 {
		before := logBytes()
		s.sell(1)
		if logBytes()-before < 10_000 {
			return
		}
		time.Sleep(300 * time.Millisecond)
	}
	s.t.Fatal("the writes still ship old replies")
}

// awaitTrimming makes large calls until the replicas have purged their log, and in active mode also
// their snapshots.
func (s *shop) awaitTrimming() {
	s.t.Helper()
	topics, err := events.NewClient(s.cluster.Addrs(), events.ClientOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	defer topics.Close()
	firstOf := func(topic string) uint64 {
		status, err := topics.TopicStatus(s.t.Context(), topic)
		if err != nil {
			s.t.Fatal(err)
		}
		return status.First
	}
	// The last replica of today's code has purged the log too.
	before := map[string]uint64{"replica.shop": firstOf("replica.shop"), "replica.shop.snapshots": 1}
	isTrimmed := func(topic string) bool { return firstOf(topic) > before[topic] }
	// Replicas take a snapshot after each 64 MiB, and purge the log up to the one before.
	for i := range 400 {
		if isTrimmed("replica.shop") && (s.mode == "primary" || isTrimmed("replica.shop.snapshots")) {
			return
		}
		if err := s.proxy.Call(s.t.Context(), "deliver", nil, fmt.Sprint(i, strings.Repeat("x", 500_000))); err != nil {
			s.t.Fatal(err)
		}
	}
	s.t.Fatal("the replicas do not trim their topics")
}
