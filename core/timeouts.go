package core

import (
	"errors"
	"net"
	"time"
)

// longAgo is a deadline that has passed.
var longAgo = time.Unix(1, 0)

// closeTimeout is how long a peer may take for what was sent without waiting when a proxy is
// closed.
const closeTimeout = time.Second

func isTimeout(err error) bool {
	e, ok := errors.AsType[net.Error](err)
	return ok && e.Timeout()
}

// askTimeout is how long a caller waits for the answer to PING before it takes another connection.
const askTimeout = 500 * time.Millisecond
