package fsm

// Kind says what a [Command] does.  The numbers are in logs and snapshots: they are never used
// again for something else.
type Kind uint8

// The kinds of commands, and the fields of Command that each uses.  Names and groups share one name
// space: what is said of a name holds for both, unless an entry or a group is meant.  "Counts" says
// what Result.Count is.
const (
	// KindInit uses ClusterID.  It is the first command of a cluster.  Later ones change nothing,
	// and return the id that stands.
	KindInit Kind = 1
	// KindRegister uses Name, URI, Tags and Safe; see Command.Tags.  It overwrites what has the
	// name.
	KindRegister Kind = 2
	// KindRemove uses Names.  Counts the names that were there.
	KindRemove Kind = 3
	// KindRemovePrefix removes all names that begin with Name.  Counts them.
	KindRemovePrefix Kind = 4
	// KindRemoveMatching removes all names that match the regular expression Name.  The leader
	// replaces it by KindRemove before it enters the log.
	KindRemoveMatching Kind = 5
	// KindSetTags uses Name and Tags, which replace the tags.
	KindSetTags Kind = 6
	// KindJoin uses Name, which is the group, and of Member the ID (empty means the URI), URI, Zone
	// and Weight.  It makes the member or updates it, and clears a verdict.
	KindJoin Kind = 7
	// KindLeave uses Name, which is the group, and Member.ID.  If an entry's tag made the member,
	// the entry stays.  Counts 1 if it was a member.
	KindLeave Kind = 8
	// KindHealth uses Verdicts.  Counts those that changed something.
	KindHealth Kind = 9
	// KindPutNode uses Node, without Removed.
	KindPutNode Kind = 10
	// KindRemoveNode uses Node.ID.  From then on a node with this id is refused.
	KindRemoveNode Kind = 11
	// KindNoop changes nothing.
	KindNoop Kind = 12
	// KindSubscribe uses Subscriber without Previous, Assigned and Modified.  It makes the
	// subscriber, or adds to its patterns and replaces all else.  Counts the new patterns.
	KindSubscribe Kind = 13
	// KindUnsubscribe uses Name, which is a subscriber's URI, IfModified and Names, which are
	// patterns; none means all.  A subscriber goes with its last pattern.  Counts the removed
	// patterns.
	KindUnsubscribe Kind = 14
	// KindAssign uses Assignments.  Counts those that changed something.
	KindAssign Kind = 15
	// KindStartNode uses Node.ID and Incarnations.  A process that has started says with it that it
	// runs the node.
	KindStartNode Kind = 16
	// KindJoinPrimary is like KindJoin, and sets [Member].Primary.
	KindJoinPrimary Kind = 17
	// KindRegisterAll does what KindRegister does for each of Registrations, in their order, until
	// one is refused.  Counts those before it; Result.Code is that of the refused one.
	KindRegisterAll Kind = 18
	// KindLeaveDead uses Verdicts and Safe.  Each member that a verdict names leaves its group, if
	// the member is still suspected and in the life that the verdict is about.  So a member that
	// came back stays.  With Safe the last member of a group stays as well, and so does the last
	// one that is [Member].Primary.  Counts those that left.
	KindLeaveDead Kind = 19
	// KindPutNamedNode is like KindPutNode, with a Node.Name that no other node may have.
	KindPutNamedNode Kind = 20

	// KindSetFormat uses Format.  From then on the log may have the commands of that format, and
	// the state has what belongs to it.  A lower format than the present one changes nothing.
	KindSetFormat Kind = 21

	// The kinds below are of format 1, see [Kind.Format].

	// KindGrantLease uses Lease, without Granted.  It makes the lease, or changes its TTL.
	KindGrantLease Kind = 22
	// KindEndLeases uses Names, which are ids of leases.  All that a lease keeps goes with it:
	// names are removed, members leave their groups, locks are given back.  Counts the leases.
	KindEndLeases Kind = 23
	// KindLock uses Name, which is the lock, Lease.ID, and URI, which is [Claim].Value.  The lease
	// claims the lock: it gets it at once, or when the claims before it have ended.  A repetition
	// changes only the value.  With Safe there is no waiting: the command is refused with
	// [LockHeld] if another lease has the lock.
	KindLock Kind = 24
	// KindUnlock uses Name and Lease.ID.  It ends the claim of a lease.  Counts 1 if there was one.
	KindUnlock Kind = 25
	// KindTransact uses Conditions, Steps and Lease.ID.  If all conditions hold, it runs the steps
	// in their order, with one revision for all.  If one of them is refused, none has run.  Count
	// is then the number of the condition or step, from 0.  Counts the steps otherwise.
	//
	// Steps may be of the kinds KindRegister, KindRemove, KindSetTags, KindJoin, KindJoinPrimary,
	// KindLeave, KindLock and KindUnlock.  What they register or join is kept by the lease, if
	// there is one, and goes when the lease ends.
	KindTransact Kind = 26

	// The kinds below are of format 2.  Names are those of topics, which are apart from all others.

	// KindPutTopic uses Name, Limits and Settings.  It makes the topic, or changes these.
	KindPutTopic Kind = 27
	// KindRemoveTopics uses Names.  Counts the topics that were there.
	KindRemoveTopics Kind = 28
	// KindAppend uses Name, Events and Expect.  It adds events to a topic.  Counts those that were
	// not there yet.  Result.Number is that of the last one.
	KindAppend Kind = 29
	// KindPurge uses Name and Number.  It drops the events of a topic before that number.  Counts
	// them.
	KindPurge Kind = 30
	// KindExpire drops the events of all topics that are older than [Limits].Age.  Counts the
	// topics that had some.
	KindExpire Kind = 31
	// KindPutCursor uses Name, and of Cursor all but Created and Acked.  It makes the cursor, or
	// changes its settings.  Next counts only for a new one.  0 means the next event that comes.
	KindPutCursor Kind = 32
	// KindAck uses Name, and of Cursor the Name and Acked, which are the events that were
	// acknowledged.
	KindAck Kind = 33
	// KindRemoveCursor uses Name and Cursor.Name.  Counts 1 if there was one.
	KindRemoveCursor Kind = 34
	// KindDiskFull and KindDiskFree use Node.ID.  While the disk of a node is full, topics take no
	// events.
	KindDiskFull Kind = 35
	KindDiskFree Kind = 36

	// KindPutDocument uses Name, Settings, which is the text, and Expect, which is
	// [Document].Modified: 0 does not ask for that.  It makes the document or replaces its text.
	// Without a text there is no document any more.
	KindPutDocument Kind = 37

	// KindSetClock is of format 4.  It uses Number, which is the new time of the state in
	// nanoseconds since 1970, and may be earlier than the present one.  Events and sessions do not
	// age by the step.
	KindSetClock Kind = 38

	lastKind = KindSetClock
)

// Format is the highest format of the log and of the state that this program knows.  The cluster
// begins with format 0 and goes to a higher one (KindSetFormat) once all nodes know it.  So a node
// of an earlier version never meets what it cannot read, while nodes are updated one by one.
const Format = 4

// Format returns the format that a state must have to take commands of this kind.
func (k Kind) Format() uint8 {
	switch {
	case k >= KindSetClock:
		return 4
	case k >= KindPutDocument:
		return 3
	case k >= KindPutTopic:
		return 2
	case k > KindSetFormat:
		return 1
	}
	return 0
}

// reservedName belongs to the name server itself.  It is never stored: every node makes up its own
// entry of that name.
const reservedName = "Pyro.NameServer"

// groupTag begins a tag that makes its entry a member of a group.  The rest of the tag is the
// group's name.
const groupTag = "group:"

// primarySuffix ends such a tag if the member wants to be [Member].Primary.
const primarySuffix = ":primary"

// Command is one change of the state.  Each entry of the log holds one or more of them.
type Command struct {
	Kind Kind

	// Session and Sequence name the command.  A command with the same session and sequence number
	// runs once, and its repetitions get the result of the first run, revision included.  With an
	// empty session a command runs every time.
	//
	// Floor says that all commands with lower sequence numbers are answered and can be forgotten.
	// Commands below the highest floor told do not run ([Forgotten]).
	//
	// A session ends after an hour without a command, by Time.  The least recently used sessions
	// end when there are more than 100,000, or when they have more than a million results to
	// remember.  A session remembers 1,024 results.  Beyond that its floor rises by itself, so a
	// client must not have more commands than that under way.
	Session  string
	Sequence uint64
	Floor    uint64

	// Time is in nanoseconds since 1970, and stamped by the leader.  A time before that of an
	// earlier command counts as the earlier command's: only KindSetClock moves the time back.
	Time   int64
	Actor  string // who asked: an address or a principal
	Reason string

	Name  string
	Names []string
	URI   string

	// Tags are in any order.  Nil clears them.
	//
	// A tag "group:NAME" makes the entry a member of the group NAME, with the entry's name as its
	// id. The member stays until the entry loses the tag or goes, or KindLeave takes the member
	// out.  A tag "group:NAME:primary" sets Member.Primary, too.  KindRegister joins the groups of
	// all its tags, which clears verdicts.  KindSetTags joins only the groups of new tags, since it
	// is no sign of life of the server.
	//
	// A KindRegister whose own Name is in such a tag comes from a server that registers a group's
	// name. It makes no entry.  The server joins all groups of its tags, with its URI as id, and
	// its other tags are added to those of the group Name.  A group has no group tags.
	//
	// A group cannot have the name of an entry.  Joining it, by tag too, is refused with
	// [AlreadyRegistered].
	Tags []string

	// Safe refuses to overwrite a name.  A group does not refuse a server that registers the
	// group's own name.  KindLeaveDead has another use for Safe.
	Safe      bool
	Member    Member
	Verdicts  []Verdict
	Node      Node
	ClusterID string

	Registrations []Registration

	Subscriber  Subscriber
	Assignments []Assignment
	// IfModified makes KindUnsubscribe do nothing unless the subscriber has this Modified.  0 does
	// not ask for that.
	IfModified uint64

	Format uint8
	Lease  Lease
	// Conditions and Steps belong to KindTransact.  Steps need no Time, Session, Actor and Reason
	// of their own.
	Conditions []Condition
	Steps      []Command

	Limits   Limits
	Settings string
	Events   []NewEvent
	// Expect makes KindAppend do nothing unless the next event of the topic has this number.  0
	// does not ask for that.  Events that are there already are no reason to refuse the command.
	Expect uint64
	Number uint64
	Cursor *Cursor // nil unless the kind uses it

	// Incarnations name the starts of a node, the latest last, as its data directory knows them.
	// The latest one that the state has must be among them.  If it is not, another process with a
	// copy of the directory has run the node: [NodeSuperseded].
	Incarnations []uint64
}

// Code is the outcome of a command as the state machine sees it.
type Code uint8

// The codes.  A command with a code other than OK changed nothing.  It has a revision all the same,
// unless it is forgotten.
const (
	OK Code = 0
	// AlreadyRegistered refuses a KindRegister with Safe whose name exists, the name server's own
	// name, and every command that would make an entry a group.
	AlreadyRegistered Code = 1
	// UnknownName refuses a KindSetTags of a name that is not there.
	UnknownName Code = 2
	// NodeRemoved refuses a KindPutNode, KindStartNode or KindDiskFull of a node that was removed.
	NodeRemoved Code = 3
	// Forgotten means that the command did not run now, since its sequence number is below the
	// session's floor.  Its result was given before, and is not known any more.
	Forgotten Code = 4
	// NodeSuperseded refuses a KindStartNode of a process whose data directory does not know the
	// node's latest start.
	NodeSuperseded Code = 5
	// NodeNameTaken refuses a KindPutNamedNode with the name of another node.  Result.Text is that
	// node's id.
	NodeNameTaken Code = 6
	// ConditionFailed refuses a KindTransact, and a KindAppend or KindPutDocument whose Expect is
	// wrong.
	ConditionFailed Code = 7
	// LeaseEnded refuses a KindLock or KindTransact with a lease that has ended, or never was.
	LeaseEnded Code = 8
	// LockHeld refuses a KindLock with Safe.  Result.Text is the id of the lease that has the lock.
	LockHeld Code = 9
	// FormatNeeded refuses a command of a format that the state does not have yet.
	FormatNeeded Code = 10
	// UnknownTopic refuses commands about a topic that is not there.
	UnknownTopic Code = 11
	// UnknownCursor refuses a KindAck for a cursor that is not there.
	UnknownCursor Code = 12
	// DiskFull refuses a KindAppend.  Result.Text is the id of a node whose disk is full.
	DiskFull Code = 13
)

// Result is the answer to a command.
type Result struct {
	Code     Code
	Count    int
	Revision uint64 // of the command; 0 if it was forgotten
	Text     string // KindInit: the cluster id that stands
	Number   uint64 // KindAppend: of the last event
}

// Registration is one of the names that a KindRegisterAll registers.
type Registration struct {
	Name string
	URI  string
	Tags []string
	Safe bool
}

// Condition is what must hold for a KindTransact to run.
type Condition struct {
	// Name is an entry, a group, or a lock if Lock is set.
	Name string
	Lock bool
	// Revision is [Entry].Modified, [Group].Version, or the [Claim].Fence of the holder of the
	// lock. 0 means that there is no such name, or that nobody has the lock.
	Revision uint64
}
