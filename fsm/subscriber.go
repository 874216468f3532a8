package fsm

// Subscriber is a callback object that receives events.  The state machine stores it, and which
// node delivers to it.  Only the event broker interprets its patterns, policy and serializer.
type Subscriber struct {
	URI        string // identifies the subscriber
	Serializer string
	Patterns   []string // sorted, without duplicates
	Policy     string
	Queue      int
	Owner      string // id of the node that delivers
	Previous   string // the owner before, empty if there was none
	Assigned   uint64 // revision of the command that made Owner the owner
	// Modified is the revision of the last KindSubscribe.  It grows even if that changed nothing,
	// since it shows that the subscriber is alive.
	Modified uint64
	// By lists the actors that subscribed, see [Command].Actor, the latest last and at most maxBy.
	// It is empty for subscriptions from before format 3.
	By []string
}

const maxBy = 16

// Assignment makes a node deliver to a subscriber.  It replaces the assignment with the revision
// Assigned, and is void if that assignment has been replaced already.
type Assignment struct {
	Subscriber string
	Assigned   uint64
	Owner      string
}
