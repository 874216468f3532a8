// Command soak makes the short-lived Go clients of "make soak", whose other parts are in python/tests/soak.
//
// Like soak_callers.py, it keeps its counts in a file, and exits at the first wrong reply or error.  The
// first line of its input stops the calls.  After the second, it compares the banks with its ledgers.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	ownersPerBank = 3
	visitInterval = 460 * time.Millisecond // for each owner, which makes 47,000 clients an hour
	callTimeout   = 2 * time.Minute        // longer than every fault
)

// An owner has two accounts at a bank, and moves 1 from the first to the second at each visit.
type owner struct {
	name, bank string
	options    naming.ClientOptions
	transfers  atomic.Int64
}

func main() {
	owners := openAccounts(clientOptions())
	input := bufio.NewScanner(os.Stdin)

	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, o := range owners {
		running.Go(func() { every(ctx, visitInterval, func() { o.visit(o.transfer) }) })
	}
	running.Go(func() { every(ctx, time.Second, func() { saveCounts(owners) }) })
	input.Scan()
	stop()
	running.Wait()
	saveCounts(owners)
	fmt.Println("the calls have stopped")

	// The reply to one more transfer shows all that a bank has of an owner.
	input.Scan()
	for _, o := range owners {
		o.visit(o.transfer)
	}
}

func clientOptions() naming.ClientOptions {
	files, err := certs.Open(certs.Options{CA: "pki/ca.pem", Cert: "pki/app.pem", Key: "pki/app.key"})
	must(err)
	var options naming.ClientOptions
	options.Proxy.TLSSource = files.Config
	options.Proxy.Credentials = func(context.Context) (any, error) {
		secret, err := os.ReadFile("app.secret")
		return string(secret), err
	}
	return options
}

func openAccounts(options naming.ClientOptions) (owners []*owner) {
	for _, bank := range []string{"bank", "vault"} {
		for i := range ownersPerBank {
			o := &owner{name: fmt.Sprintf("go %d at %s", i, bank), bank: bank, options: options}
			o.visit(func(ctx context.Context, _ *naming.Client, bank *failover.Proxy) {
				must(bank.Call(ctx, "open", nil, o.name, 2))
			})
			owners = append(owners, o)
		}
	}
	return owners
}

// visit gives a new client to one errand.
func (o *owner) visit(errand func(context.Context, *naming.Client, *failover.Proxy)) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	ns, err := naming.NewClient(strings.Split(os.Getenv("PCLUSTER_NS"), ","), o.options)
	must(err)
	defer ns.Close()
	bank := failover.New(o.bank, ns, failover.Options{Proxy: o.options.Proxy, CallTimeout: callTimeout})
	defer bank.Close()
	errand(ctx, ns, bank)
}

func (o *owner) transfer(ctx context.Context, ns *naming.Client, bank *failover.Proxy) {
	number := o.transfers.Add(1)
	var got []int64
	must(bank.Call(ctx, "transfer", &got, o.name, 0, 1, 1))
	if want := []int64{number, -number, number}; !slices.Equal(got, want) {
		log.Fatalf("FAILED: %s: the bank has the count and the balances %v, want %v", o.name, got, want)
	}

	// Some clients also take a lock that nobody uses again.
	if number%10 == 0 {
		lock, err := ns.Lock(ctx, fmt.Sprint(o.name, " ", number), naming.LockOptions{})
		must(err)
		must(lock.Unlock(ctx))
	}
}

// every repeats a step until ctx ends, and catches up on the steps that an outage has delayed.
func every(ctx context.Context, interval time.Duration, step func()) {
	for due := time.Now(); ctx.Err() == nil; due = due.Add(interval) {
		time.Sleep(time.Until(due))
		step()
	}
}

func saveCounts(owners []*owner) {
	var clients int64
	for _, o := range owners {
		clients += o.transfers.Load()
	}
	must(os.WriteFile("go.new", fmt.Appendf(nil, `{"short-lived clients in Go": %d}`, clients), 0o600))
	must(os.Rename("go.new", "go.json"))
}

func must(err error) {
	if err != nil {
		log.Panic("FAILED: ", err)
	}
}
