// Package sun is what the programs of this example share: the pictures, and the topics by which
// they travel.
package sun

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The topics. Event n of Images is made from event n of Raw.
const (
	Raw    = "sun.raw"    // RawPicture
	Images = "sun.images" // Image
)

// keep is how long pictures stay in the topics, for stages that are down.
const keep = 24 * time.Hour

// RawPicture is what the camera sends.
type RawPicture struct {
	Taken  time.Time
	Pixels []byte // Size lines of Size bytes: 1 MiB
}

// Image is what people see.
type Image struct {
	Taken time.Time
	Flare bool
	PNG   []byte
}

// Connect returns a client for the event servers, at which it creates the topics. It finds the
// nodes as Pyro does: by PYRO_NS_HOST and PYRO_BROADCAST_ADDRS.
func Connect(ctx context.Context) (*events.Client, error) {
	names, err := naming.Locate(ctx, nil, naming.ClientOptions{})
	if err != nil {
		return nil, err
	}
	defer names.Close()
	client, err := events.NewClient(names.Addresses(), events.ClientOptions{})
	if err != nil {
		return nil, err
	}
	for _, topic := range []string{Raw, Images} {
		if err := client.CreateTopic(ctx, topic, events.TopicOptions{Keep: keep}); err != nil {
			return nil, errors.Join(err, client.Close())
		}
	}
	return client, nil
}
