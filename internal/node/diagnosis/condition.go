package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The kinds of [naming.Condition].  They are label values of a metric, and never change.
const (
	Forming             = "forming"
	ForeignCluster      = "foreign_cluster"
	ChecksStalled       = "checks_stalled"
	WritesStalled       = "writes_stalled"
	CertificateExpired  = "certificate_expired"
	ConnectionsRefused  = "connections_refused"
	LoopbackMember      = "loopback_member"
	EventsLost          = "events_lost"
	RepairStalled       = "repair_stalled"
	TopicsFull          = "topics_full"
	DiskFull            = "disk_full"
	FormatHeld          = "format_held"
	ACLFileDiffers      = "acl_file_differs"
	BackupFailing       = "backup_failing"
	OtherBackups        = "other_backups"
	GroupDown           = "group_down"
	GroupExpired        = "group_expired"
	MemberFailing       = "member_failing"
	MemberHung          = "member_hung"
	MemberSlow          = "member_slow"
	MemberUnready       = "member_unready"
	MemberUnchecked     = "member_unchecked"
	MemberDrained       = "member_drained"
	ReplicasDown        = "replicas_down"
	ReplicasDisagree    = "replicas_disagree"
	StandbyWaiting      = "standby_waiting"
	ReplicatedDown      = "replicated_down"
	ReplicatedStalled   = "replicated_stalled"
	ReplicatedError     = "replicated_error"
	EventsWaiting       = "events_waiting"
	ReplicatedNote      = "replicated_note"
	StateLarge          = "state_large"
	TablesNearLimit     = "tables_near_limit"
	SubscriptionStuck   = "subscription_stuck"
	SubscriptionLoss    = "subscription_loss"
	SubscriptionLagging = "subscription_lagging"
	WrongClock          = "wrong_clock"

	GroupMissing      = "group_missing"
	ServiceCrashing   = "service_crashing"
	ServiceHung       = "service_hung"
	ServiceOverloaded = "service_overloaded"
	ServiceRaising    = "service_raising" // it used to succeed, and now mostly fails in any way

	SubscriptionFailing    = "subscription_failing"
	SubscriptionUnattended = "subscription_unattended"
	JobFailing             = "job_failing"

	CertificateExpiring       = "certificate_expiring"
	AuthorityExpiring         = "ca_expiring"
	MemberCertificateExpiring = "member_certificate_expiring"
	MemberCertificateExpired  = "member_certificate_expired"
	ClientCertificateExpiring = "client_certificate_expiring"
	HandshakesRefused         = "handshakes_refused"
	PublicationsDenied        = "publications_denied"
)

// LargeStateBytes is the threshold for [StateLarge].  It applies to state that is saved in full at
// each change.
const LargeStateBytes = 1 << 20

// GroupDownAdvice returns the fix for [GroupDown].
func GroupDownAdvice(group string) string {
	return fmt.Sprintf(`"pyro-cluster ns members %s" says whether each is dead, unready or drained.  Fix or resume one, or start another`, display.ShellWord(group))
}

// Kind is a kind of condition.
type Kind struct {
	Name        string
	Alert       string // the rule in deploy/prometheus/alerts.yaml that fires for it; some notes have none
	Description string // Markdown, from which docs/reference/alerts.md is generated
}

// Kinds are all kinds, the worst first.
var Kinds = slices.Concat(ProblemKinds, NoteKinds)

// ProblemKinds are the kinds that need an operator.
var ProblemKinds = []Kind{
	{Forming, "PyroClusterForming",
		"The node is not part of a cluster yet."},
	{ForeignCluster, "PyroSeparateClusters",
		"An address in `--join` belongs to another cluster."},
	{ChecksStalled, "PyroNodeStalled",
		"The node's own checks have hung for a minute, as when its disk hangs."},
	{WritesStalled, "PyroNoWrites",
		"Writes have waited for 10 s, and none has been committed."},
	{CertificateExpired, "PyroCertificateExpiresSoon",
		"The certificate in `--node-cert` or `--tls-cert` has expired."},
	{ConnectionsRefused, "PyroConnectionsRefused",
		"A client has hit a connection limit in the last minute."},
	{EventsLost, "PyroEventsLost",
		"Some events are damaged or missing on all nodes."},
	{RepairStalled, "PyroRepairStalled",
		"A node has been unable to fetch its missing event files for 5 minutes."},
	{TopicsFull, "PyroTopicsRefuseEvents",
		"A disk is full, and too few other nodes can store events. Durable topics and replicated objects refuse writes."},
	{DiskFull, "PyroNodeSparesDisk",
		"A node's disk is full, and the other nodes store events without it."},
	{BackupFailing, "PyroBackupMissing",
		"A scheduled backup is overdue by a tenth of its interval."},
	{MemberCertificateExpired, "PyroMemberCertificateExpired",
		"A member's certificate has expired."},
	{ServiceCrashing, "PyroServiceCrashing",
		"A service's servers have crashed four times in a row, at most 2 minutes apart."},
	{GroupDown, "PyroObjectDown",
		"None of a group's members answers, or a service has just lost its last member."},
	{GroupExpired, "PyroObjectDown",
		"The lease of a group's last member has expired. This is reported for a day, or until `ns remove`."},
	{GroupMissing, "PyroServiceMissing",
		"A group's last member has left, but clients have kept asking for the group for 10 s."},
	{ReplicasDown, "PyroObjectDown",
		"No replica of a Go object can serve, or a restore has lost the object's state."},
	{ReplicatedDown, "PyroObjectDown",
		"A replicated Python object does not have a member in sync, or is suspended after a restore."},
	{ReplicatedStalled, "PyroReplicatedObjectStuck",
		"A replicated Python object has not answered its calls for a minute, or one call has run that long."},
	{ServiceHung, "PyroServiceHung",
		"A service has not answered any call in time for 10 s, or for a minute if the calls lack deadlines."},
	{ServiceOverloaded, "PyroServiceOverloaded",
		"For 10 s, at least a fifth of a service's calls have been refused or late."},
	{ReplicatedError, "PyroReplicatedObjectStuck",
		"A replicated Python object's state cannot be saved, or its log cannot be read."},
	{EventsWaiting, "PyroReplicatedObjectStuck",
		"Events that a replicated Python object has committed cannot be published, because their topic or the permission is gone."},
	{ReplicasDisagree, "PyroReplicasDisagree",
		"The replicas of a Go object in active mode have answered differently, so a method is not deterministic."},
	{TablesNearLimit, "PyroReplicatedStateLarge",
		"A replicated Python object's tables have reached 90 % of `max_table_bytes`."},
	{MemberUnchecked, "PyroMembersUnchecked",
		"The leader has been unable to probe a member for 10 s, as when DNS fails. It would not notice the member's death."},
	{MemberUnready, "PyroMembersSuspect",
		"A member has failed its health check for 10 s, or cannot take over a replicated object, while another member is healthy."},
	{MemberFailing, "PyroMemberDegraded",
		"At least a quarter of a member's calls fail, far more than at its peers, or the member reports that it is unavailable."},
	{MemberHung, "PyroMemberDegraded",
		"A call still runs 10 s after its deadline, or the member has stopped answering its calls."},
	{MemberSlow, "PyroMemberDegraded",
		"At least a quarter of a member's calls take over half a second, and its mean latency is four times a peer's."},
	{SubscriptionStuck, "PyroSubscriptionStuck",
		"A consumer group's events cannot be delivered, or a worker has held a job for 15 minutes without calling `extend`."},
	{SubscriptionLoss, "PyroSubscriptionLosesEvents",
		"Within the last 15 minutes, events were dropped before a consumer group had handled them."},
	{SubscriptionLagging, "PyroSubscriptionLags",
		"A consumer group's oldest unacknowledged event has been due for over 15 minutes."},
}

// NoteKinds are the kinds that are only warnings.
var NoteKinds = []Kind{
	{ServiceRaising, "PyroServiceRaising",
		"Most of a service's recent calls have failed, although most earlier ones succeeded."},
	{SubscriptionFailing, "PyroJobsFail",
		"Most of a consumer group's recent attempts to run a job have failed."},
	{SubscriptionUnattended, "PyroNoWorker",
		"Jobs have been due for 20 s, and their consumer group does not have a live worker."},
	{JobFailing, "",
		"A job has been attempted ten times or more, and keeps failing."},
	{HandshakesRefused, "PyroHandshakesRefused",
		"The node keeps refusing handshakes for the same mistake in a certificate, a secret or the TLS settings."},
	{PublicationsDenied, "PyroPublicationsDenied",
		"The node keeps denying a client's publications to a topic."},
	{ClientCertificateExpiring, "PyroClientCertificateExpires",
		"The certificate of a client of the nodes has expired, or expires within 14 days."},
	{CertificateExpiring, "PyroCertificateExpires",
		"The certificate in `--node-cert` or `--tls-cert` expires within 14 days."},
	{AuthorityExpiring, "PyroAuthorityExpires",
		"A CA that the node trusts expires within 30 days."},
	{MemberCertificateExpiring, "PyroMemberCertificateExpires",
		"A member's certificate expires within 14 days."},
	{LoopbackMember, "PyroMembersSuspect",
		"A member is unreachable, and has registered a loopback address."},
	{MemberDrained, "PyroMembersSuspect",
		"A member has been taken out of service with `ns drain`."},
	{StateLarge, "PyroReplicatedStateLarge",
		"A replicated Python object saves over 1 MiB at each change, which a table would avoid."},
	{StandbyWaiting, "PyroStandbyWaiting",
		"A new build of a Go object has waited for 5 minutes for the old replicas to stop."},
	{ReplicatedNote, "",
		"A replicated Python object's primary has reported a warning."},
	{ACLFileDiffers, "",
		"A node's `--acl-file` is invalid, or differs from the ACL in force. A start with a changed file could undo a revocation."},
	{OtherBackups, "",
		"`--backup-dir` has backups that belong to another cluster, or that the node cannot read."},
	{FormatHeld, "",
		"A node holds the old log format after an upgrade."},
	{WrongClock, "PyroClockWrong",
		"A node's clock is more than 10 s off."},
}

// rank is the place of a condition in [Kinds].  Kinds of a later version come last.
func rank(c naming.Condition) int {
	if i := slices.IndexFunc(Kinds, func(k Kind) bool { return k.Name == c.Kind }); i >= 0 {
		return i
	}
	return len(Kinds)
}

// Thresholds of [Vitals].  The Prometheus alerts use the same values.
const (
	writesWait  = 10 * time.Second
	backupLate  = 1.1              // a backup is overdue after this many intervals
	backupFirst = 15 * time.Minute // grace period after the node starts
)

// Vitals are the figures that every release of a node reports to the web UI.
type Vitals struct {
	Started      time.Time
	WritesWait   time.Duration // time without a commit, at the leader
	LacksEvents  bool          // the node lacks events that no other node has
	BackupEvery  time.Duration // 0 if the node saves no backups
	BackupLatest time.Time
	Certificates []Certificate
}

// Conditions returns the conditions that the figures imply for the named node.
func (v Vitals) Conditions(node string) (all []naming.Condition) {
	add := func(kind, what, do string) {
		all = append(all, naming.Condition{Kind: kind, What: node + " " + what, Do: do})
	}
	if v.WritesWait > writesWait {
		add(WritesStalled, fmt.Sprintf("has committed nothing for %.0f s", v.WritesWait.Seconds()),
			"Check the disks of the nodes: each write must be synced on a quorum")
	}
	if v.LacksEvents {
		add(EventsLost, "lacks events that no other node has", "Its log names the topic and the events.  If a disk with them still exists, start its node again")
	}
	due := v.BackupLatest.Add(time.Duration(backupLate * float64(v.BackupEvery)))
	if v.BackupEvery > 0 && time.Now().After(due) && time.Since(v.Started) > backupFirst {
		add(BackupFailing, "saves no backups", "Its log says why.  Usually its --backup-dir is full or cannot be written")
	}
	return append(all, certificateConditions(node, v.Certificates)...)
}

// addConditions adds the conditions that the nodes have reported.  Several may report the same.
func (s *Status) addConditions(rows []Node) {
	var all []naming.Condition
	for _, r := range rows {
		all = append(all, r.Conditions...)
	}
	slices.SortStableFunc(all, func(a, b naming.Condition) int { return rank(a) - rank(b) })
	split := slices.ContainsFunc(s.Problems, func(p Problem) bool { return p.Condition == ForeignCluster })
	for _, c := range all {
		switch p := problemOf(c); {
		case c.Kind == Forming: // evaluateQuorum knows whether the cluster is still forming
		case c.Kind == GroupDown && c.Object != "": // AddGroups reports the unredacted groups
			s.reportedDown = append(s.reportedDown, c.Object)
		case c.Kind == GroupDown && c.More > 0:
		case c.Kind == ForeignCluster && split: // evaluateQuorum has listed the clusters
		case c.Warning && c.Cause != "": // the problem that causes it says more
		case c.Warning:
			s.note("%s.  %s", c.What, c.Do)
		case !slices.Contains(s.Problems, p):
			s.Problems = append(s.Problems, p)
		}
	}
}

func problemOf(c naming.Condition) Problem {
	return Problem{
		What: c.What, Do: c.Do, Condition: c.Kind, Object: c.Object, Topic: c.Topic, Subscription: c.Subscription,
		Cause: c.Cause, Outage: IsOutage(c),
	}
}

// IsDown reports whether a condition says that a service has no server to take a call.
func IsDown(c naming.Condition) bool {
	return c.Kind == GroupDown || c.Kind == GroupExpired || c.Kind == ReplicasDown || c.Kind == ReplicatedDown
}
