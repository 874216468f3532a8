package outcomes

import "context"

// Callers hears what the requests to a name server say about the callers of services.  Its functions must
// all be set, and must not block.
type Callers struct {
	// Missed gets the names that clients ask for, and that do not exist.  isPoll says that the client was
	// waiting for a change of a group.
	Missed func(name string, isPoll bool)
	// Reported gets the reports of failures, unchecked, from clients that may look the name up.
	Reported func(ctx context.Context, name string, report []byte)
	// Denied gets the names that a client needs for a call, and may not look up.
	Denied func(ctx context.Context, name string)
}
