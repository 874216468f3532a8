package monitor

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
)

const (
	roomQuestion = question + " room" // the answer is a room, as JSON
	roomTimeout  = 500 * time.Millisecond
)

// room is the state of a node's disk, in bytes.
type room struct {
	Free   int64 `json:"free"`
	Wanted int64 `json:"wanted"` // see cluster.Stats.DiskWantedBytes
}

func roomIn(s cluster.Stats) room { return room{Free: s.DiskFreeBytes, Wanted: s.DiskWantedBytes} }

// roomOf asks a node about its disk.  The result is zero if it does not answer.
func (c *checker) roomOf(ctx context.Context, id string) (r room) {
	if id == c.node.ID() {
		return roomIn(c.node.Stats())
	}
	ctx, cancel := context.WithTimeout(ctx, roomTimeout)
	defer cancel()
	body, err := c.node.Send(ctx, id, []byte(roomQuestion))
	if err != nil || json.Unmarshal(body, &r) != nil {
		return room{}
	}
	return r
}

// shortfall says how much space to free on a full node.  A node keeps a reserve, so it counts as
// full while df still shows free space.
func (r room) shortfall(node string) string {
	if r.Wanted <= r.Free {
		return ""
	}
	const mebibyte = 1 << 20
	free := r.Free / mebibyte
	wanted := (r.Wanted + mebibyte - 1) / mebibyte
	return fmt.Sprintf("%s has %d MiB free, and needs %d MiB more, because it keeps %d MiB in reserve.  ", node, free, wanted-free, wanted)
}
