// Command camera takes a picture of the sun every now and then, and appends it to a durable topic.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os/signal"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/examples/sun"
)

var every = flag.Duration("every", time.Minute, "time between two pictures")

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	cluster, err := sun.Connect(ctx)
	if err != nil {
		return err
	}
	defer cluster.Close()
	client := cluster.Events
	topic, err := client.TopicStatus(ctx, sun.Raw)
	if err != nil {
		return err
	}
	fmt.Println("serving pictures, the next one is", topic.Last+1)
	// After a signal there is some time left to learn whether the last picture is in the topic.
	appending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	context.AfterFunc(ctx, func() { time.AfterFunc(5*time.Second, cancel) })
	tick := time.NewTicker(*every)
	defer tick.Stop()
	for next := topic.Last + 1; ctx.Err() == nil; next++ {
		picture := sun.RawPicture{Taken: time.Now(), Pixels: sun.Expose(next)}
		// Appends it once, even if a node dies meanwhile.  A second camera would get a
		// ConflictError.
		if _, err := client.AppendAt(appending, sun.Raw, next, events.NewEvent{Message: picture}); err != nil {
			return err
		}
		fmt.Println("took picture", next)
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	return nil
}
