package cluster

import (
	"time"
)

// wakeUp puts a token into a channel of size 1, unless one is there already.
func wakeUp(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// epoch makes times of the monotonic clock fit into an integer.
var epoch = time.Now()
