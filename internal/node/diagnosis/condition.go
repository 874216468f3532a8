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

// Kind is a kind of condition, with the alert in deploy/prometheus/alerts.yaml that fires for it.
// Some notes have no alert.
type Kind struct{ Name, Alert string }

// Kinds are all kinds, the worst first.  docs/status.md explains them.
var Kinds = []Kind{
	{Forming, "PyroClusterForming"},
	{ForeignCluster, "PyroSeparateClusters"},
	{ChecksStalled, "PyroNodeStalled"},
	{WritesStalled, "PyroNoWrites"},
	{CertificateExpired, "PyroCertificateExpiresSoon"},
	{ConnectionsRefused, "PyroConnectionsRefused"},
	{EventsLost, "PyroEventsLost"},
	{RepairStalled, "PyroRepairStalled"},
	{TopicsFull, "PyroTopicsRefuseEvents"},
	{DiskFull, "PyroNodeSparesDisk"},
	{BackupFailing, "PyroBackupMissing"},
	{MemberCertificateExpired, "PyroMemberCertificateExpired"},
	{ServiceCrashing, "PyroServiceCrashing"},
	{GroupDown, "PyroObjectDown"},
	{GroupExpired, "PyroObjectDown"},
	{GroupMissing, "PyroServiceMissing"},
	{ReplicasDown, "PyroObjectDown"},
	{ReplicatedDown, "PyroObjectDown"},
	{ReplicatedStalled, "PyroReplicatedObjectStuck"},
	{ServiceHung, "PyroServiceHung"},
	{ServiceOverloaded, "PyroServiceOverloaded"},
	{ReplicatedError, "PyroReplicatedObjectStuck"},
	{EventsWaiting, "PyroReplicatedObjectStuck"},
	{ReplicasDisagree, "PyroReplicasDisagree"},
	{TablesNearLimit, "PyroReplicatedStateLarge"},
	{MemberUnchecked, "PyroMembersUnchecked"},
	{MemberUnready, "PyroMembersSuspect"},
	{MemberFailing, "PyroMemberDegraded"},
	{MemberHung, "PyroMemberDegraded"},
	{MemberSlow, "PyroMemberDegraded"},
	{SubscriptionStuck, "PyroSubscriptionStuck"},
	{SubscriptionLoss, "PyroSubscriptionLosesEvents"},
	{SubscriptionLagging, "PyroSubscriptionLags"},
	{ServiceRaising, "PyroServiceRaising"},
	{SubscriptionFailing, "PyroJobsFail"},
	{SubscriptionUnattended, "PyroNoWorker"},
	{JobFailing, ""},
	{HandshakesRefused, "PyroHandshakesRefused"},
	{PublicationsDenied, "PyroPublicationsDenied"},
	{ClientCertificateExpiring, "PyroClientCertificateExpires"},
	{CertificateExpiring, "PyroCertificateExpires"},
	{AuthorityExpiring, "PyroAuthorityExpires"},
	{MemberCertificateExpiring, "PyroMemberCertificateExpires"},
	{LoopbackMember, "PyroMembersSuspect"},
	{MemberDrained, "PyroMembersSuspect"},
	{StateLarge, "PyroReplicatedStateLarge"},
	{StandbyWaiting, "PyroStandbyWaiting"},
	{ReplicatedNote, ""},
	{ACLFileDiffers, ""},
	{OtherBackups, ""},
	{FormatHeld, ""},
	{WrongClock, "PyroClockWrong"},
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
