// Command worker is the Go worker of the conformance suite.  testdata/worker.py has those in Python,
// and describes what they have in common.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/events"
)

var (
	topic   = flag.String("topic", "", "topic of the jobs")
	name    = flag.String("name", "", "name of this worker in the journal")
	dir     = flag.String("dir", "", "directory of the journal and the gate")
	ackWait = flag.Int("ack-wait", 0, "acknowledgement timeout in seconds")
)

func main() {
	flag.Parse()
	if err := work(); err != nil {
		log.Fatal(err)
	}
}

func connect() (*events.Client, error) {
	var options events.ClientOptions
	if ca := os.Getenv("PCLUSTER_TLS_CA"); ca != "" {
		files, err := certs.Open(certs.Options{CA: ca, Cert: os.Getenv("PCLUSTER_TLS_CERT"), Key: os.Getenv("PCLUSTER_TLS_KEY")})
		if err != nil {
			return nil, err
		}
		options.Proxy.TLSSource = files.Config
	}
	return events.NewClient(strings.Split(os.Getenv("PCLUSTER_NS"), ","), options)
}

func work() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	defer fmt.Println("stopping") // an idle worker ends before a goroutine can say so
	context.AfterFunc(ctx, func() { fmt.Println("stopping") })
	client, err := connect()
	if err != nil {
		return err
	}
	defer client.Close()
	jobs, err := client.SubscribeDurable(ctx, *topic, "workers", events.DurableOptions{From: 1, AckWait: time.Duration(*ackWait) * time.Second})
	if err != nil {
		return err
	}
	defer jobs.Close()
	hangUp := make(chan os.Signal, 1)
	signal.Notify(hangUp, syscall.SIGHUP)
	go func() {
		<-hangUp
		jobs.Close()
		fmt.Println("stopping")
	}()
	fmt.Println("ready")
	for job, err := range jobs.All(ctx) {
		if errors.Is(err, core.ErrClosed) {
			break
		}
		if err == nil {
			err = run(ctx, jobs, job)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func run(ctx context.Context, jobs *events.DurableSubscription, job events.Event) error {
	var text string
	if err := job.Decode(&text); err != nil {
		return err
	}
	journal, err := os.OpenFile(filepath.Join(*dir, "journal"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(journal, text, *name)
	if err := errors.Join(err, journal.Close()); err != nil {
		return err
	}
	for strings.HasPrefix(text, "long") && !isGateOpen() {
		time.Sleep(200 * time.Millisecond)
		if err := jobs.Extend(ctx, job); err != nil {
			return err
		}
	}
	return jobs.Ack(ctx, job)
}

func isGateOpen() bool {
	_, err := os.Stat(filepath.Join(*dir, "gate"))
	return err == nil
}
