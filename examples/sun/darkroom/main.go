// Command darkroom develops the pictures of the camera.  It may be killed at any time, and several
// may run: each picture is developed into the next event of the topic of images, once, and in
// order.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os/signal"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/examples/sun"
)

func main() {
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
	done, err := client.TopicStatus(ctx, sun.Images)
	if err != nil {
		return err
	}
	// As many pictures are developed as there are images.  So this program has nothing to remember.
	next := done.Last + 1
	fmt.Println("serving images, the next one is", next)
	for {
		pictures, err := client.Read(ctx, sun.Raw, next) // waits for the camera
		if err != nil {
			return err
		}
		for _, picture := range pictures {
			if picture.Number != next {
				return fmt.Errorf("pictures %d to %d are gone: a topic keeps them for a day", next, picture.Number-1)
			}
			if err := develop(ctx, client, picture); err != nil {
				return err
			}
			next++
		}
	}
}

// develop makes image n of picture n.
func develop(ctx context.Context, client *events.Client, picture events.Event) error {
	var raw sun.RawPicture
	if err := picture.Decode(&raw); err != nil {
		return err
	}
	png, flare, err := sun.Develop(raw.Pixels)
	if err != nil {
		return err
	}
	image := sun.Image{Taken: raw.Taken, Flare: flare, PNG: png}
	_, err = client.AppendAt(ctx, sun.Images, picture.Number, events.NewEvent{Message: image})
	if _, ok := errors.AsType[*events.ConflictError](err); ok {
		return nil // another darkroom has developed it already
	}
	return err
}
