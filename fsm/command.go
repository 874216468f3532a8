package fsm

// Kind is the type of a [Command].  The numbers are stored in logs and snapshots, and are never
// reused.
type Kind uint8

// The kinds of commands, and the fields of Command that each uses.  Entries and groups share one
// namespace, and "name" means either. "Counts" says what Result.Count is.
const (
	// KindInit uses ClusterID.  It is the first command of a cluster.  Later ones change nothing,
	// and return the existing id.
	KindInit Kind = 1
	// KindRegister uses Name, URI, Tags and Safe; see Command.Tags.  It overwrites an existing
	// name.
	KindRegister Kind = 2
	// KindRemove uses Names.  Counts the names that were there, and the expired groups that it forgets.
	KindRemove Kind = 3
	// KindRemovePrefix removes all names that begin with Name.  Counts them.
	KindRemovePrefix Kind = 4
	// KindRemoveMatching removes all names that match the regular expression Name.  The leader
	// replaces it by KindRemove before it enters the log.
	KindRemoveMatching Kind = 5
	// KindSetTags uses Name and Tags, which replace the tags.
	KindSetTags Kind = 6
	// KindJoin uses Name, which is the group, and Member's fields ID (empty means the URI), URI, Zone
	// and Weight.  It creates or updates the member, and marks it alive.
	KindJoin Kind = 7
	// KindLeave uses Name, which is the group, and Member.ID.  If an entry's tag made the member,
	// the entry stays.  Counts 1 if it was a member.
	KindLeave Kind = 8
	// KindHealth uses Verdicts.  Counts the verdicts that changed something.
	KindHealth Kind = 9
	// KindPutNode uses Node, without Removed.
	KindPutNode Kind = 10
	// KindRemoveNode uses Node.ID.  From then on a node with this id is refused.
	KindRemoveNode Kind = 11
	// KindNoop changes nothing.
	KindNoop Kind = 12
	// KindSubscribe uses Subscriber without Previous, Assigned and Modified.  It creates the
	// subscriber, or adds to its patterns and replaces the other fields.  Counts the new patterns.
	KindSubscribe Kind = 13
	// KindUnsubscribe uses Name, which is a subscriber's URI, IfModified and Names, which are
	// patterns; none means all.  A subscriber is removed with its last pattern.  Counts the removed
	// patterns.
	KindUnsubscribe Kind = 14
	// KindAssign uses Assignments.  Counts the assignments that changed something.
	KindAssign Kind = 15
	// KindStartNode uses Node.ID and Incarnations.  A process sends it at its start, to claim the
	// node.
	KindStartNode Kind = 16
	// KindJoinPrimary is like KindJoin, and sets [Member].Primary.
	KindJoinPrimary Kind = 17
	// KindRegisterAll does what KindRegister does for each of Registrations, in their order, until
	// one is refused.  Counts the successful registrations.  Result.Code is the reason for the
	// refusal.
	KindRegisterAll Kind = 18
	// KindLeaveDead uses Verdicts and Safe.  It removes each member that a verdict names, if the
	// member is still suspect and has not rejoined since.  With Safe it spares the last member of a
	// group, and the last one that is [Member].Primary.  Counts the removed members.
	KindLeaveDead Kind = 19
	// KindPutNamedNode is like KindPutNode, with a Node.Name that no other node may have.
	KindPutNamedNode Kind = 20

	// KindSetFormat uses Format.  From then on the log may have the commands of that format, and
	// the state its features.  A format below the current one changes nothing.
	KindSetFormat Kind = 21

	// The kinds below are of format 1, see [Kind.Format].

	// KindGrantLease uses Lease, without Granted.  It creates the lease, or changes its TTL.
	KindGrantLease Kind = 22
	// KindEndLeases uses Names, which are ids of leases.  Everything attached to a lease ends with
	// it: names are removed, members leave their groups, locks are released.  Counts the leases.
	KindEndLeases Kind = 23
	// KindLock uses Name, which is the lock, Lease.ID, and URI, which is [Claim].Value.  The lease
	// acquires the lock at once, or queues behind the earlier claims.  A repeated claim changes
	// only the value.  With Safe it is a try-lock: the command is refused with [LockHeld] if
	// another lease has the lock.
	KindLock Kind = 24
	// KindUnlock uses Name and Lease.ID.  It ends the claim of a lease.  Counts 1 if there was one.
	KindUnlock Kind = 25
	// KindTransact uses Conditions, Steps and Lease.ID.  If all conditions hold, it runs the steps
	// atomically, in order and with one revision.  If a condition fails or a step is refused,
	// nothing changes, and Count is its index, from 0.  Otherwise it counts the steps.
	//
	// Steps may be of the kinds KindRegister, KindRemove, KindSetTags, KindJoin, KindJoinPrimary,
	// KindLeave, KindLock and KindUnlock.  What they register or join is attached to the lease, if
	// there is one, and is removed when the lease ends.
	KindTransact Kind = 26

	// The kinds below are of format 2.  Their Name and Names refer to topics, which have their own
	// namespace.

	// KindPutTopic uses Name, Limits and Settings.  It creates the topic, or updates these fields.
	KindPutTopic Kind = 27
	// KindRemoveTopics uses Names.  Counts the topics that were there.
	KindRemoveTopics Kind = 28
	// KindAppend uses Name, Events and Expect.  It appends events to a topic.  Counts those that
	// are not duplicates.  Result.Number is the offset of the last one.
	KindAppend Kind = 29
	// KindPurge uses Name and Number.  It drops the events of a topic before that number.  Counts
	// them.
	KindPurge Kind = 30
	// KindExpire drops the events of all topics that are older than [Limits].Age.  Counts the
	// affected topics.
	KindExpire Kind = 31
	// KindPutCursor uses Name, and all fields of Cursor except Created and Acked.  It creates the
	// cursor, or changes its settings.  Next applies only to a new cursor; 0 means the next event to
	// be appended.
	KindPutCursor Kind = 32
	// KindAck uses Name, Cursor.Name and Cursor.Acked, which lists the events to acknowledge.
	KindAck Kind = 33
	// KindRemoveCursor uses Name and Cursor.Name.  Counts 1 if there was one.
	KindRemoveCursor Kind = 34
	// KindDiskFull and KindDiskFree use Node.ID.  [View.FullNode] says whether topics take events
	// while the disk of a node is full.
	KindDiskFull Kind = 35
	KindDiskFree Kind = 36

	// KindPutDocument uses Name, Settings, which is the text, and Expect, which must equal
	// [Document].Modified unless it is 0.  It creates the document or replaces its text.  An empty
	// text deletes the document.
	KindPutDocument Kind = 37

	// KindSetClock is of format 4.  It uses Number, which is the new time of the state in
	// nanoseconds since 1970, and may be earlier than the present one.  Events and sessions do not
	// age by the step.
	KindSetClock Kind = 38

	// The kinds below are of format 5.

	// KindExpireLeases is like KindEndLeases, and remembers the groups that end: [View.ExpiredGroups].
	KindExpireLeases Kind = 39
	// KindDrainMember and KindResumeMember use Name, which is the group, and Member.ID.  They take
	// the member out of service and put it back.  A drained member stays so if it rejoins within a
	// day.  The code is [UnknownName] without such a member, and [ConditionFailed] if no other member
	// could take its calls.
	KindDrainMember  Kind = 40
	KindResumeMember Kind = 41

	// KindTransactTopics is of format 7.  It uses Steps, which append or are a KindAck, and runs all
	// of them or none.  It is refused if a topic or a cursor is missing, or by [DiskFull].  The code is
	// [ConditionFailed] if an Expect is wrong before the first step, or if an event is acknowledged for the
	// second time.  Count is then the index of that step.  Otherwise it counts the steps.
	KindTransactTopics Kind = 42

	// KindFailEvents is of format 7.  It uses Name, Cursor.Name and Failures.  It stores each failure
	// that supersedes its event's stored failure, until that event is acknowledged.  Counts them.
	KindFailEvents Kind = 43

	// KindClaimLock and KindUnclaimLock are of format 7.  They are KindLock and KindUnlock with
	// Claim, which tells apart the callers that share a lease; the older kinds count as an empty
	// Claim.  A lease has one claim of a lock at most.  While that claim belongs to another caller,
	// locking is refused with [LockHeld], and unlocking does nothing.  KindUnclaimLock may be a step
	// of KindTransact.
	KindClaimLock   Kind = 44
	KindUnclaimLock Kind = 45

	// The kinds below are of format 8.  Those that use Cursor.Created are refused with [OtherCursor]
	// unless it matches the stored cursor, or is 0.

	// KindAppendDelayed is KindAppend with [NewEvent].Delay.  It is refused by [Topic.CheckDelays], except
	// as a step of KindTransactTopics.  The delays count from the time in Number, or from now if that is 0.
	KindAppendDelayed Kind = 46
	// KindAckJobs is KindAck with Cursor.Created.
	KindAckJobs Kind = 47
	// KindFailJobs is KindFailEvents with Cursor.Created and [Failure].Running.  It puts an event that is
	// retried into the cursor's [Schedule], and stores no failure for it.
	KindFailJobs Kind = 48
	// KindBury uses Name, Cursor (Name, Created and Dead), Events (exactly one, without its ID),
	// Letter and Expect.  It appends a dead letter to the topic Cursor.Dead, and acknowledges the
	// event Letter.Number.  It does nothing unless that event is pending, and Expect is its
	// [Scheduled.Life].  Counts the letter.
	KindBury Kind = 49
	// KindRequeue uses Name, Cursor (Name, Created and Dead), Requeues, and Number, which is
	// [Topic].Created of Cursor.Dead.  It schedules the events of those letters that are still dead,
	// and resets their delivery attempts.  Counts them.
	KindRequeue Kind = 50

	// KindAddTopic is a KindPutTopic that leaves an existing topic as it is.  Counts the new topic.  It
	// needs format 9.
	KindAddTopic Kind = 51

	// KindReport is of format 10.  It uses Name, which is the group, and Member's fields ID, Problem and
	// Joined, where 0 means any incarnation.  It records whether a member is ready by its own account.  A
	// dead or drained member stays so.  Counts 1 if the member exists.  It may be a step of KindTransact,
	// so that a member can join as unready.
	KindReport Kind = 52

	lastKind = KindReport
)

// Format is the highest format of the log and of the state that this program knows.  A cluster
// starts at format 0, and raises it (KindSetFormat) once all nodes know a higher one.  So during a
// rolling upgrade an older node never meets data that it cannot read.
//
// Besides KindAddTopic, format 9 allows a new kind of record in the logs of replicated objects.
// It also changes which segments a size limit drops, see sparingFormat.  Besides KindReport, format 10
// remembers more ids of events, see olderIDsFormat, and allows more drains, see standbyFormat.
//
// Stored data: release 0.1 wrote format 0, 0.2 format 3, 0.3 format 4, 0.4 format 6, 0.5 format 7,
// 0.6 and 0.7 format 8, and 0.8 to 0.10 format 9.  Their snapshots have the versions 2, 7, 8, 10, 11,
// 12 and 13.
const Format = 10

// MinFormat is the lowest format with which the services of a node work.  The state machine itself
// knows all formats, because it replays the logs of older releases.
const MinFormat = 9

// Format returns the format that a state must have to take commands of this kind.
func (k Kind) Format() uint8 {
	switch {
	case k >= KindReport:
		return readinessFormat
	case k >= KindAddTopic:
		return 9
	case k >= KindAppendDelayed:
		return jobsFormat
	case k >= KindTransactTopics:
		return 7
	case k >= KindExpireLeases:
		return 5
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

// reservedName belongs to the name server itself.  It is never stored: every node synthesizes its
// own entry of that name.
const reservedName = "Pyro.NameServer"

// groupTag begins a tag that makes its entry a member of a group.  The rest of the tag is the
// group's name.
const groupTag = "group:"

// primarySuffix ends a group tag if the member wants to be [Member].Primary.
const primarySuffix = ":primary"

// Command is one change of the state.  Each entry of the log holds one or more of them.
type Command struct {
	Kind Kind

	// Session and Sequence are the command's idempotency key.  A command with the same session and
	// sequence number runs once, and its duplicates get the first result, revision included.  With
	// an empty session a command runs every time.
	//
	// Floor acknowledges all results with lower sequence numbers, which are then evicted.  Commands
	// below the highest floor do not run ([Forgotten]).
	//
	// A session expires after an hour without a command, by Time.  The least recently used sessions
	// are evicted when there are more than 100,000, or when they cache more than a million results.
	// A session caches 1,024 results.  Beyond that its floor rises by itself, so a client must not
	// have more commands in flight.
	Session  string
	Sequence uint64
	Floor    uint64

	// Time is in nanoseconds since 1970, and stamped by the leader.  It is clamped to that of the
	// previous command: only KindSetClock moves the time back.
	Time   int64
	Actor  string // who requested it: an address or a principal
	Reason string

	Name  string
	Names []string
	URI   string

	// Tags are in any order.  Nil clears them.
	//
	// A tag "group:NAME" makes the entry a member of the group NAME, with the entry's name as its
	// id.  The member stays until the entry loses the tag or is removed, or KindLeave removes the
	// member.  A tag "group:NAME:primary" also sets Member.Primary.  KindRegister joins the groups
	// of all its tags, which marks the member alive.  KindSetTags joins only the groups of new
	// tags, since it does not show that the server is alive.
	//
	// A KindRegister whose own Name is in such a tag comes from a server that registers a group's
	// name.  It creates no entry.  The server joins all groups of its tags, with its URI as id, and
	// its other tags are added to those of the group Name.  A group has no group tags.
	//
	// A group cannot have the name of an entry.  Joining it, also by tag, is refused with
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
	// IfModified, unless it is 0, makes KindUnsubscribe conditional on the subscriber's Modified.
	IfModified uint64

	Format uint8
	Lease  Lease
	Claim  string // id that the caller has chosen, see KindClaimLock
	// Conditions and Steps belong to KindTransact, and Steps also to KindTransactTopics.  Steps need no
	// Time, Session, Actor and Reason of their own.
	Conditions []Condition
	Steps      []Command

	Limits   Limits
	Settings string
	Events   []NewEvent
	// Expect, unless it is 0, makes KindAppend a compare-and-append: the topic's next event must
	// have this offset.  Events that are duplicates do not fail the condition.
	Expect uint64
	Number uint64
	Cursor *Cursor // nil unless the kind uses it

	Failures []Failure
	Letter   *Letter
	Requeues []Requeue

	// Incarnations identify the starts of a node, the latest last, as recorded in its data
	// directory.  They must include the latest one in the state.  If not, another process has run
	// the node from a copy of the directory: [NodeSuperseded].
	Incarnations []uint64
}

// Code is the outcome of a command as the state machine sees it.
type Code uint8

// The codes.  A command with a code other than OK changed nothing.  It still has a revision, unless
// the code is Forgotten.
const (
	OK Code = 0
	// AlreadyRegistered refuses a KindRegister with Safe whose name exists, the name server's own
	// name, and every command that would make an entry a group.
	AlreadyRegistered Code = 1
	// UnknownName refuses a KindSetTags of a name that is not there.
	UnknownName Code = 2
	// NodeRemoved refuses a KindPutNode, KindStartNode or KindDiskFull of a node that was removed.
	NodeRemoved Code = 3
	// Forgotten means that the command did not run, since its sequence number is below the
	// session's floor.  Its earlier result is no longer cached.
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
	// LeaseEnded refuses a KindLock or KindTransact with a lease that has ended, or never existed.
	LeaseEnded Code = 8
	// LockHeld refuses a KindLock with Safe, and any claim of a lease that already claims the lock
	// for another caller.  Result.Text is the id of the lease that has the lock.
	LockHeld Code = 9
	// FormatNeeded refuses a command of a format that the state does not have yet.
	FormatNeeded Code = 10
	// UnknownTopic refuses commands about a topic that is not there.  Result.Text is its name if it is
	// a dead-letter topic.
	UnknownTopic Code = 11
	// UnknownCursor refuses a KindAck or KindFailEvents for a cursor that is not there.
	UnknownCursor Code = 12
	// DiskFull refuses a KindAppend.  Result.Text is the id of a node whose disk is full.
	DiskFull Code = 13
	// DelayTooLong refuses a delay beyond the age limit of its topic.  Result.Text is that limit.
	DelayTooLong Code = 14
	// TooManyWaiting refuses a delay at [MaxDelayed], and a KindRequeue at [MaxScheduled].  Result.Text is
	// the cursor that has reached the limit, or empty if the topic has.
	TooManyWaiting Code = 15
	// OtherCursor refuses a command that was meant for an earlier cursor of the same name.
	OtherCursor Code = 16
)

// Result is the answer to a command.
type Result struct {
	Code     Code
	Count    int
	Revision uint64 // revision of the command; 0 with the code Forgotten
	Text     string // the cluster's id after KindInit; see also the codes
	Number   uint64 // the offset of the last event after KindAppend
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
