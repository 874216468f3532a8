package cluster

import (
	"time"
)

// notify puts a token into a channel of size 1, unless one is there already.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// epoch makes times of the monotonic clock fit into an integer.
var epoch = time.Now()
