package main

import (
	"context"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/examples/sun"
)

// shown is how many images the page has.
const shown = 100

// gallery has the latest images.
type gallery struct {
	mu     sync.Mutex // guards all below
	first  uint64     // number of images[0]
	images []sun.Image
	more   chan struct{} // closed when there is another image
}

func newGallery() *gallery { return &gallery{more: make(chan struct{})} }

// fill adds the images of the topic until ctx ends.
func (g *gallery) fill(ctx context.Context, client *events.Client) error {
	topic, err := client.TopicStatus(ctx, sun.Images)
	if err != nil {
		return err
	}
	next := max(topic.Last, shown) - shown + 1
	for {
		list, err := client.Read(ctx, sun.Images, next)
		if err != nil {
			return err
		}
		for _, event := range list {
			var image sun.Image
			if err := event.Decode(&image); err != nil {
				return err
			}
			g.add(event.Number, image)
			next = event.Number + 1
		}
	}
}

func (g *gallery) add(number uint64, image sun.Image) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.images) == shown {
		g.images = slices.Delete(g.images, 0, 1)
	}
	g.images = append(g.images, image)
	g.first = number + 1 - uint64(len(g.images))
	close(g.more)
	g.more = make(chan struct{})
}

// image returns the image with a number.
func (g *gallery) image(number uint64) (image sun.Image, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if number < g.first || number >= g.first+uint64(len(g.images)) {
		return image, false
	}
	return g.images[number-g.first], true
}

// after returns the image after the one with a number, or the oldest if that is gone.  It waits
// until there is one.
func (g *gallery) after(ctx context.Context, number uint64) (uint64, sun.Image, error) {
	for {
		g.mu.Lock()
		first, more := g.first, g.more
		g.mu.Unlock()
		next := max(number+1, first)
		if image, ok := g.image(next); ok {
			return next, image, nil
		}
		select {
		case <-more:
		case <-ctx.Done():
			return 0, sun.Image{}, context.Cause(ctx)
		}
	}
}
