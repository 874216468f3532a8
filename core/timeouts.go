package core

import "time"

// closeTimeout is how long a peer may take for what was sent without waiting when a proxy is
// closed.
const closeTimeout = time.Second

// askTimeout is how long a caller waits for the answer to PING before it takes another connection.
const askTimeout = 500 * time.Millisecond
