package monitor

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	resyncGrace  = 3 * time.Second  // a new leader resyncs all members of a replicated object
	errorGrace   = 5 * time.Second  // a save that has failed is retried each second
	unreadyGrace = 10 * time.Second // a member may be unready while it starts
	callGrace    = time.Minute      // one slow call may block all others
)

// checkGroups finds object groups without a live member, and warns of a common cause: Pyro's daemons
// have a loopback address by default.
func (c *checker) checkGroups(v *fsm.View) {
	self, _ := v.Node(c.node.ID())
	onNetwork := self.PyroAddress != "" && !isLocal(self.PyroAddress)
	c.checkExpired(v)
	for g := range v.Groups("") {
		c.noteDrained(&g)
		if i := slices.IndexFunc(g.Members, isDeadAndLocal); i >= 0 && onNetwork {
			c.report(naming.Condition{
				Kind: diagnosis.LoopbackMember, Object: g.Name, Warning: true,
				What: fmt.Sprintf("A member of %s has registered %.200s, which other machines cannot reach", g.Name, g.Members[i].URI),
				Do:   "Set PYRO_HOST to the name or address of its machine, or pass it to Daemon(host=...); in Go, listen there or set Advertise",
			})
		}
		if slices.ContainsFunc(g.Members, fsm.Member.IsHealthy) {
			c.checkUnready(v, &g)
		} else if !slices.ContainsFunc(g.Members, func(m fsm.Member) bool { return isWaitingReplica(v, g.Name, m) }) {
			c.report(groupDown(g.Name))
		}
	}
}

// checkUnready finds the members whose health check fails, in a group that has a healthy one.
func (c *checker) checkUnready(v *fsm.View, g *fsm.Group) {
	for _, m := range g.Members {
		if isWaitingReplica(v, g.Name, m) {
			continue
		}
		// Since is replicated, so a new leader does not start the grace period again.
		if m.IsUnready() && !m.IsDrained() && time.Since(time.Unix(0, m.Since)) >= unreadyGrace {
			c.report(naming.Condition{
				Kind: diagnosis.MemberUnready, Object: g.Name,
				What: fmt.Sprintf("The member %.200s of %s is unready: %.300s", m.URI, g.Name, display.ErrorText(strings.TrimPrefix(m.Reason, fsm.UnreadyPrefix))),
				Do:   "Read its log.  It gets calls again when its health check passes",
			})
		}
	}
}

// checkExpired finds the groups that have ended because their servers died.  A server that has lost the
// permission "register" looks dead too, once its lease has expired.
func (c *checker) checkExpired(v *fsm.View) {
	for g := range v.ExpiredGroups(time.Now().UnixNano()) {
		// checkReplicated covers replicated objects.
		if _, replicated := v.Topic(naming.ReplicatedPrefix + g.Name); !replicated {
			c.report(naming.Condition{
				Kind: diagnosis.GroupExpired, Object: g.Name,
				What: fmt.Sprintf("All servers of %s have died; the last, %.200s, expired at %s", g.Name, g.LastMember, time.Unix(0, g.Since).UTC().Format(time.RFC3339)),
				Do:   fmt.Sprintf(`Start a server, or retire the service with "pyro-cluster ns remove %s"`, display.ShellWord(g.Name)),
			})
		}
	}
}

func (c *checker) noteDrained(g *fsm.Group) {
	for _, m := range g.Members {
		if m.IsDrained() {
			c.report(naming.Condition{
				Kind: diagnosis.MemberDrained, Object: g.Name, Warning: true, What: fmt.Sprintf("The member %.200s of %s is drained", m.ID, g.Name),
				Do: fmt.Sprintf(`"pyro-cluster ns resume %s %s" puts it back into service`, display.ShellWord(g.Name), display.ShellWord(m.ID)),
			})
		}
	}
}

func isDeadAndLocal(m fsm.Member) bool {
	return m.IsDead() && isLocal(m.URI[strings.LastIndexByte(m.URI, '@')+1:])
}

// isLocal reports whether host:port leads each caller to its own machine.
func isLocal(address string) bool {
	host, _, _ := net.SplitHostPort(address) // empty if it is no such address
	ip := net.ParseIP(host)
	return ip.IsLoopback() || ip.IsUnspecified() || strings.EqualFold(host, "localhost")
}

func mebibytes(n int) float64 { return float64(n) / (1 << 20) }

// checkWaitingEvents reports the events of replicated Python objects that cannot reach their topics.
func (c *checker) checkWaitingEvents(all []conductor.WaitingEvents) {
	for _, w := range all {
		c.reportAfter(resyncGrace, 0, naming.Condition{
			Kind: diagnosis.EventsWaiting, Object: w.Object, Topic: w.Topic,
			What: fmt.Sprintf("The replicated object %s has committed events that wait (%d), because %.600s", w.Object, w.Count, w.Reason),
			Do:   w.Remedy + ".  The events are kept, and then follow in order",
		})
	}
}

const rollBackAdvice = "Roll the deployment back, or deploy a version that can load the state (docs/guide/class-changes.md).  Nothing is lost"

// refusalOfState returns the error of a member whose version of the class cannot load the state, or
// "".  It matches words that every release of the Python package uses in that error.
func refusalOfState(members []conductor.MemberStatus) string {
	for _, m := range members {
		if !m.InStep && strings.Contains(m.Trouble, "cannot load the state as ") {
			return m.Trouble
		}
	}
	return ""
}

func isCatchingUp(m conductor.MemberStatus) bool { return m.Loading || m.Lagging }

// checkReplicated checks the replicated Python objects.
func (c *checker) checkReplicated() {
	stats := c.Replicated()
	c.crashes.followListed(stats.Objects)
	c.checkWaitingEvents(stats.Waiting)
	c.checkReplicatedCalls()
	for _, o := range stats.Objects {
		condition := func(kind, do, format string, args ...any) naming.Condition {
			return naming.Condition{
				Kind: kind, Object: o.Object, What: "The replicated object " + o.Object + " " + fmt.Sprintf(format, args...),
				Do: fmt.Sprintf(`%s; "pyro-cluster replicate status %s" shows its members`, do, display.ShellWord(o.Object)),
			}
		}
		if o.PlainBytes > diagnosis.LargeStateBytes {
			note := condition(diagnosis.StateLarge, "Keep its records in a pc.Table", "saves %.1f MiB at each change", mebibytes(o.PlainBytes))
			note.Warning = true
			c.report(note)
		}
		for _, text := range o.Notes {
			c.report(naming.Condition{
				Kind: diagnosis.ReplicatedNote, Object: o.Object, Warning: true,
				What: fmt.Sprintf("The replicated object %s: %s", o.Object, strings.TrimSuffix(text, ".")),
				Do:   fmt.Sprintf(`"pyro-cluster replicate status %s" shows its members`, display.ShellWord(o.Object)),
			})
		}
		if o.MaxTableBytes > 0 && o.TableBytes >= o.MaxTableBytes/10*9 {
			c.report(condition(diagnosis.TablesNearLimit, "Delete entries, or raise max_table_bytes and the servers' memory",
				"has %.1f MiB in its tables, and fails the calls that pass %.1f MiB", mebibytes(o.TableBytes), mebibytes(o.MaxTableBytes)))
		}
		inSync := slices.DeleteFunc(slices.Clone(o.Members), func(m conductor.MemberStatus) bool { return !m.InStep })
		refusal := refusalOfState(o.Members)
		if len(inSync) == 0 {
			why := cmp.Or(o.Trouble, "its group is empty")
			if len(o.Members) > 0 {
				why = cmp.Or(o.Trouble, o.Members[0].Trouble)
			}
			do := "Start one of them, which gets the saved state, or check the network from the nodes to them.  " +
				fmt.Sprintf(`If it is no longer needed, retire it with "pyro-cluster replicate end %s --force", which deletes its state from the cluster and saves it to a file`, display.ShellWord(o.Object))
			if i := slices.IndexFunc(o.Members, isCatchingUp); i >= 0 {
				m := o.Members[i]
				why = cmp.Or(o.Trouble, m.Trouble)
				do = fmt.Sprintf("Wait for %.200s, which is loading the state and would begin again after a restart.  If that does not end, check whether it hangs", m.URI)
			}
			if refusal != "" {
				why, do = refusal, rollBackAdvice
			}
			if o.Suspended {
				do = "Resume it when no other cluster uses its members"
			}
			if o.StateLost {
				do = "Restore a backup that has its state, or resume it when no other cluster uses its members"
			}
			grace := resyncGrace
			if o.Suspended { // that is a stored fact, which no resync ends
				grace = 0
			}
			c.reportOutageAfter(grace, condition(diagnosis.ReplicatedDown, do, "has no member in sync, so its calls fail: %.300s", display.ErrorText(why)))
			continue
		}
		if refusal != "" {
			c.reportAfter(unreadyGrace, 0, condition(diagnosis.MemberUnready, "Do not stop its other servers.  "+rollBackAdvice,
				"has a server that cannot take over: %.300s", display.ErrorText(refusal)))
		} else if i := slices.IndexFunc(o.Members, func(m conductor.MemberStatus) bool { return m.Lagging }); i >= 0 {
			m := o.Members[i]
			c.reportAfter(unreadyGrace, 0, condition(diagnosis.MemberUnready,
				"Keep the primary running, because a takeover by that standby would be slow.  Check its CPU, and what the classes do when they are loaded",
				"has a standby that does not catch up: %s has a lag of %d: %.300s", m.URI, m.Behind, display.ErrorText(m.Trouble)))
		}
		if o.Trouble != "" {
			do := "Fix the cause: until then its log grows, and calls stop when that is full"
			if o.Mode == conductor.ModePrimary {
				do = "Fix the cause: until then calls whose state cannot be committed fail"
			}
			unsaved := condition(diagnosis.ReplicatedError, do, "cannot save its state or read its log: %.300s", o.Trouble)
			if o.Blocked != nil { // the request for the state waits behind that call
				unsaved.Cause = diagnosis.ServiceHung
			}
			c.reportAfter(errorGrace, 0, unsaved)
		}
		unanswered := condition(diagnosis.ReplicatedStalled,
			"Check for a method that hangs, or servers that are paused", "has answered none of its waiting calls for over a minute")
		if o.Trouble != "" && o.Blocked == nil { // calls stop when the log is full
			unanswered.Cause = diagnosis.ReplicatedError
		}
		stalled := !o.StalledSince.IsZero() && time.Since(o.StalledSince) > callGrace
		if o.Blocked != nil && (!stalled || time.Since(o.Blocked.Since) > callGrace-conductor.BlockedAfter) {
			c.reportAfter(callGrace-conductor.BlockedAfter, o.Answered, condition(diagnosis.ReplicatedStalled,
				fmt.Sprintf(`"pyro-cluster replicate skip %s" drops that call`, display.ShellWord(o.Object)), "has been blocked by a call of %.100s for over a minute", o.Blocked.Method))
		} else if stalled {
			c.report(unanswered)
		} else if !slices.ContainsFunc(inSync, func(m conductor.MemberStatus) bool { return m.Behind == 0 }) {
			c.reportAfter(callGrace, o.Answered, unanswered)
		}
		c.blameSilentPrimary(&o)
	}
}

// blameSilentPrimary rewords the conditions that would blame a call, if the primary fails its health
// checks too.  A call that holds the GIL looks the same, so the advice covers both.
func (c *checker) blameSilentPrimary(o *conductor.Status) {
	primary, isHung := o.HungPrimary()
	if !isHung {
		return
	}
	for j, x := range c.found {
		if x.Object != o.Object || (x.Kind != diagnosis.ReplicatedStalled && x.Kind != diagnosis.ServiceHung) {
			continue
		}
		c.found[j].What = fmt.Sprintf("The primary %.200s of the replicated object %s seems hung: %.300s", primary.URI, o.Object, display.ErrorText(primary.Trouble))
		c.found[j].Do = fmt.Sprintf(`Check that server and the network to it, and restart it if it is frozen.  If a call keeps it busy, "pyro-cluster replicate skip %s" drops that call`,
			display.ShellWord(o.Object))
	}
}
