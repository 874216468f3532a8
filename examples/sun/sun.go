// Package sun is what the programs of this example share: the pictures, and the topics by which
// they travel.
package sun

import (
	"context"
	"errors"
	"time"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/events"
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

// Connect connects to the cluster, and creates the topics.
func Connect(ctx context.Context) (*pc.Cluster, error) {
	cluster, err := pc.Connect(ctx, pc.ConnectOptions{})
	if err != nil {
		return nil, err
	}
	for _, topic := range []string{Raw, Images} {
		if err := cluster.Events.CreateTopic(ctx, topic, events.TopicOptions{Keep: keep}); err != nil {
			return nil, errors.Join(err, cluster.Close())
		}
	}
	return cluster, nil
}
