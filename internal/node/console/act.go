package console

import (
	"cmp"
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/jobview"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	maxForm    = 64 << 10
	maxReason  = 1024 // bytes, as naming.WithReason
	changeTime = 10 * time.Second
)

// plan is an administrative change, with a preview of its effects.
type plan struct {
	Title  string
	Button string
	Said   []string // the effects, the most important first
	Now    string   // current facts, which may change without invalidating Said
	Danger string   // what gets worse; empty if nothing does
	// Blocked says why the change cannot be made; empty if it can.
	Blocked string
	Command string // shell command that does the same; may be empty
	Back    string // address of the page to return to

	node      string // id of the node that is changed, if the user has chosen one
	arguments string // what else identifies the change in the audit log

	action, name string                                                                  // the permission that the change needs
	run          func(ctx context.Context, actor, reason string) (did string, err error) // nil if Blocked
}

// errGone means that the target of a change no longer exists.
const errGone refusal = "it is not there any more"

// refusal is the error of a change that has certainly not been made.
type refusal string

func (r refusal) Error() string { return string(r) }

// planFor returns the change that a request asks for.
func (p *Page) planFor(q url.Values) (*plan, error) {
	n, now := p.current(), p.watch.clusterState.Load()
	if n == nil || now == nil {
		return nil, errors.New("this node is starting")
	}
	switch do := q.Get("do"); do {
	case "lead", "remove-node":
		node := now.nodeCalled(q.Get("node"))
		if node == nil {
			return nil, errGone
		}
		if do == "lead" {
			return planLead(n, node), nil
		}
		return planRemoveNode(n, now, node), nil
	case "drain":
		return p.planDrain(now)
	case "resume":
		return p.planResume(now)
	case "unregister":
		return planUnregister(n, q.Get("name"))
	case "leave":
		return planLeave(n, q.Get("name"), q.Get("member"))
	case "drain-member", "resume-member":
		return planDrainMember(n, q.Get("name"), q.Get("member"), do == "drain-member")
	case "requeue":
		return p.planRequeue(n, q.Get("topic"), q.Get("group"), q.Get("letter"))
	default:
		return nil, fmt.Errorf("there is no change %q", do)
	}
}

func planLead(n Node, to *member) *plan {
	x := &plan{
		Title: "Make " + title(to) + " the leader", Button: "Make it the leader", Back: "/", action: "admin",
		Said:    []string{title(to) + " takes over from the current leader.", "Writes and lookups pause, usually for less than a tenth of a second. None is lost."},
		Command: shellCommand("cluster transfer --to", to.ID), node: to.ID,
	}
	switch {
	case to.Role == naming.RoleLeader:
		x.Blocked = title(to) + " is already the leader."
	case !to.Alive:
		x.Blocked = title(to) + " is unreachable."
	case to.Role == "nonvoter":
		x.Blocked = title(to) + " is a nonvoter, and cannot be the leader."
	}
	x.run = func(ctx context.Context, _, _ string) (string, error) {
		return title(to) + " is now the leader.", n.TransferLeadership(ctx, to.ID)
	}
	return x
}

func planRemoveNode(n Node, now *clusterState, gone *member) *plan {
	x := &plan{
		Title: "Remove " + title(gone) + " from the cluster", Button: "Remove permanently", Back: "/", action: "admin",
		Command: shellCommand("cluster remove", gone.ID), node: gone.ID,
	}
	voters, alive := 0, 0
	for i := range now.nodes {
		if m := &now.nodes[i]; m.Role != "nonvoter" && m.ID != gone.ID {
			voters++
			if m.Alive {
				alive++
			}
		}
	}
	mayFail := alive - voters/2 - 1
	x.Said = []string{fmt.Sprintf("%d of %s stay%s.", len(now.nodes)-1, display.GroupedCount(len(now.nodes), "node"), does(len(now.nodes)-1, "s", ""))}
	switch {
	case voters == 0:
		x.Blocked = "It is the last voter."
	case mayFail < 0:
		x.Blocked = fmt.Sprintf("Only %d of the other %s would be reachable, which is not a quorum.", alive, display.GroupedCount(voters, "node"))
	case mayFail == 0:
		x.Danger = "One more failure stops writes."
	default:
		x.Said[0] += fmt.Sprintf(" %d of them may fail.", mayFail)
	}
	if gone.Alive {
		x.Said = append(x.Said, "Its process exits. Its clients fail over to the other nodes.")
	}
	if gone.Role == naming.RoleLeader {
		x.Said = append(x.Said, "It is the leader, so it transfers leadership first.")
	}
	if gone.ID == now.self {
		x.Said = append(x.Said, "This web UI stops with it. Continue at another node.")
	}
	x.Said = append(x.Said, "It cannot come back with its data directory. With an empty one it joins as a new node.")
	x.run = func(ctx context.Context, _, _ string) (string, error) {
		return title(gone) + " was removed.", n.RemoveNode(ctx, gone.ID)
	}
	return x
}

func (p *Page) planDrain(now *clusterState) (*plan, error) {
	self := now.nodeCalled(now.self)
	if p.opts.Load == nil || self == nil {
		return nil, errors.New("this node cannot be drained")
	}
	x := &plan{
		Title: "Drain " + title(self), Button: "Drain", Back: "/", action: "admin",
		Said: []string{
			"It reports that it is not ready. Load balancers, and programs that search for a node, go to the others.",
			"It transfers leadership, also if it is elected again.",
			"It still votes and stores data, so fault tolerance is unchanged.",
			"That lasts until it is undrained or restarted.",
		},
	}
	if others := slices.ContainsFunc(now.nodes, func(m member) bool { return m.ID != now.self && m.Alive && m.Ready && !m.isDrained() }); !others {
		x.Blocked = "No other node is ready: programs that search for a node would find none."
	}
	if _, connected := p.traffic.now(); connected > 0 {
		x.Now = fmt.Sprintf("It has %s. Draining closes none; the table of nodes shows how many are left.", display.GroupedCount(connected, "client connection"))
	}
	if out := p.opts.Load.Out(); out != "" {
		x.Blocked = "It is already drained: " + out + "."
	}
	x.run = func(_ context.Context, actor, reason string) (string, error) {
		text := diagnosis.Drained + actor + " at " + clock(time.Now())
		if reason != "" {
			text += " (" + reason + ")"
		}
		if err := p.opts.Load.Drain(text); err != nil {
			return "", refusal(err.Error())
		}
		return title(self) + " is drained.", nil
	}
	return x, nil
}

// isDrained reports whether the node has been drained.
func (m *member) isDrained() bool { return m.Facts != nil && m.Out != "" }

func (p *Page) planResume(now *clusterState) (*plan, error) {
	self := now.nodeCalled(now.self)
	if p.opts.Load == nil || self == nil {
		return nil, errors.New("this node cannot be drained")
	}
	x := &plan{
		Title: "Undrain " + title(self), Button: "Undrain", Back: "/", action: "admin",
		Said: []string{"It reports that it is ready, and programs find it again.", "It can become the leader again."},
	}
	if p.opts.Load.Out() == "" {
		x.Blocked = "It is not drained."
	}
	x.run = func(context.Context, string, string) (string, error) {
		p.opts.Load.Resume()
		return title(self) + " is undrained.", nil
	}
	return x, nil
}

func planUnregister(n Node, name string) (*plan, error) {
	v := n.LocalView()
	e, isEntry := v.Entry(name)
	g, isGroup := v.Group(name)
	if !isEntry && !isGroup {
		return nil, errGone
	}
	x := &plan{
		Title: "Unregister " + name, Button: "Unregister it", Back: nameURL(name), action: "remove", name: name,
		Said:    []string{"Lookups of " + name + " will fail."},
		Command: shellCommand("ns remove", name),
	}
	if isGroup {
		x.Said = append(x.Said, fmt.Sprintf("The object group is deleted, with its %s.", display.GroupedCount(len(g.Members), "member")))
	}
	x.Said = append(x.Said, "Its server is not notified, and keeps serving clients that know its address.")
	if e.Lease != "" || slices.ContainsFunc(g.Members, func(m fsm.Member) bool { return m.Lease != "" }) {
		x.Said = append(x.Said, "A program holds a lease on the name, and may register it again.")
	}
	x.run = func(ctx context.Context, actor, reason string) (string, error) {
		return name + " is unregistered.", apply(ctx, n, fsm.Command{Kind: fsm.KindRemove, Names: []string{name}, Actor: actor, Reason: reason})
	}
	return x, nil
}

func planLeave(n Node, group, id string) (*plan, error) {
	g, _ := n.LocalView().Group(group)
	i := slices.IndexFunc(g.Members, func(m fsm.Member) bool { return m.ID == id })
	if i < 0 {
		return nil, errGone
	}
	m := &g.Members[i]
	answering := 0
	for _, other := range g.Members {
		if other.ID != id && other.IsHealthy() {
			answering++
		}
	}
	x := &plan{
		Title: "Remove " + cmp.Or(where(m.URI), id) + " from " + group, Button: "Remove member", Back: nameURL(group), action: "register", name: group,
		Said:    []string{fmt.Sprintf("%d of %s stay%s, and %d of them answer%s.", len(g.Members)-1, display.GroupedCount(len(g.Members), "member"), does(len(g.Members)-1, "s", ""), answering, does(answering, "s", ""))},
		Command: shellCommand("ns leave", group, id), arguments: "member=" + id,
	}
	switch {
	case len(g.Members) == 1:
		x.Said[0], x.Danger = "It is the only member, so the object group is deleted.", "Lookups of "+group+" will fail."
	case answering == 0:
		x.Danger = "No healthy member remains."
	}
	x.Said = append(x.Said, "No new calls go to it. Its server is not notified, and keeps running.")
	if m.Lease != "" {
		x.Said = append(x.Said, "Its program holds a lease, and may join again.")
	}
	x.run = func(ctx context.Context, actor, reason string) (string, error) {
		c := fsm.Command{Kind: fsm.KindLeave, Name: group, Member: fsm.Member{ID: id}, Actor: actor, Reason: reason}
		return cmp.Or(where(m.URI), id) + " was removed from " + group + ".", apply(ctx, n, c)
	}
	return x, nil
}

// apply commits a command, and returns errGone if it changed nothing.
func apply(ctx context.Context, n Node, c fsm.Command) error {
	result, err := n.Apply(ctx, c)
	if err == nil && result.Count == 0 {
		return errGone
	}
	return err
}

// planPage is the confirmation page of a change.
type planPage struct {
	*plan
	Token   string
	Fields  url.Values // the request parameters that identify the change
	Again   bool       // the plan has changed since the user saw it
	Reason  string
	Failed  string
	Refused bool            // the change has failed without any effect
	Letter  *jobview.Letter // the dead letter that is requeued; nil if there is none to show
}

// confirm shows what a change will do.
func (p *Page) confirm(w http.ResponseWriter, r *http.Request) {
	if who := p.who(r); who == "" {
		http.Redirect(w, r, "/sign-in?"+url.Values{"next": {r.URL.RequestURI()}}.Encode(), http.StatusSeeOther)
		return
	}
	p.askFor(w, r, r.URL.Query(), func(*planPage) {})
}

// mayKnow refuses a request about a name or a topic that the user may not see, since the response would
// reveal whether it exists.
func (p *Page) mayKnow(w http.ResponseWriter, r *http.Request, q url.Values) bool {
	name, topic := q.Get("name"), q.Get("topic")
	return (name == "" || p.permits(w, r, "lookup", name)) && (topic == "" || p.permits(w, r, "subscribe", topic))
}

// askFor shows the confirmation form of a change.  with can adjust the page before it is rendered.
func (p *Page) askFor(w http.ResponseWriter, r *http.Request, q url.Values, with func(*planPage)) {
	if !p.mayKnow(w, r, q) {
		return
	}
	x, err := p.planFor(q)
	if err == nil && !p.allows(r.Context(), x.action, x.name) && !p.permits(w, r, x.action, x.name) {
		return
	}
	if err != nil {
		p.refuse(w, r, http.StatusNotFound, "This cannot be done: %v.", err)
		return
	}
	page := &planPage{plan: x, Fields: subject(q)}
	page.Token = p.tokenOf(r, page.Fields, x)
	if q.Get("do") == "requeue" {
		page.Letter = p.letterOf(r.Context(), q)
	}
	with(page)
	f := p.frame(r, x.Title, "")
	f.Refresh, f.Page = 0, page
	p.show(w, http.StatusOK, "change.html", f)
}

// tokenOf returns the CSRF token of a form.  It covers the plan's effects, so it becomes invalid
// when they change.
func (p *Page) tokenOf(r *http.Request, fields url.Values, x *plan) string {
	return p.tokens.of(p.who(r), fields.Encode(), x.Said, x.Danger, x.Blocked)
}

// subject returns the fields that say which change is meant.
func subject(q url.Values) url.Values {
	fields := url.Values{}
	for _, key := range []string{"do", "node", "name", "member", "topic", "group", "letter", "offset"} {
		if q.Has(key) {
			fields.Set(key, q.Get(key))
		}
	}
	return fields
}

// change makes a change that was confirmed.
func (p *Page) change(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	if err := r.ParseForm(); err != nil {
		p.refuse(w, r, http.StatusBadRequest, "The form cannot be read: %v.", err)
		return
	}
	who := p.who(r)
	if who == "" {
		p.refuse(w, r, http.StatusForbidden, "Sign in first.")
		return
	}
	q, reason := subject(r.PostForm), r.PostForm.Get("reason")
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxReason)], "")
	if !p.mayKnow(w, r, q) {
		return
	}
	x, err := p.planFor(q)
	if err != nil {
		p.refuse(w, r, http.StatusNotFound, "This cannot be done: %v.", err)
		return
	}
	if !p.permits(w, r, x.action, x.name) {
		return
	}
	if x.Blocked != "" || !hmac.Equal([]byte(r.PostForm.Get("token")), []byte(p.tokenOf(r, q, x))) {
		p.askFor(w, r, q, func(page *planPage) { page.Again, page.Reason = true, reason })
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	did, err := x.run(ctx, who, reason)
	p.audit(ctx, q.Get("do"), x, err)
	attrs := []any{"change", q.Get("do"), "node", q.Get("node"), "of", q.Get("name"), "member", q.Get("member"), "by", who, "reason", reason}
	if q.Has("topic") {
		attrs = append(attrs, "topic", q.Get("topic"), "group", q.Get("group"), "letter", q.Get("letter"))
	}
	if err != nil {
		p.logChange(ctx, slog.LevelWarn, "web UI: change failed", append(attrs, "error", err))
		p.askFor(w, r, q, func(page *planPage) {
			_, page.Refused = errors.AsType[refusal](err)
			page.Failed, page.Reason = err.Error(), reason
		})
		return
	}
	p.logChange(ctx, slog.LevelInfo, "web UI: change made", attrs)
	back, _ := url.Parse(x.Back) // planFor builds only valid URLs
	to := back.Query()
	to.Set("note", p.flashMessages.leave(did))
	back.RawQuery = to.Encode()
	http.Redirect(w, r, back.String(), http.StatusSeeOther)
}

// logChange logs a change whatever the minimum log level is.  The form promises to record the reason, and
// most changes have no history.
func (p *Page) logChange(ctx context.Context, level slog.Level, message string, attrs []any) {
	record := slog.NewRecord(time.Now(), level, message, 0)
	record.Add(attrs...)
	_ = p.opts.Logger.Handler().Handle(ctx, record) // as in slog.Logger, there is nowhere to report an error
}

// audit reports the outcome of a change.  It takes the target from the plan, because a form may
// have fields that the change ignores.
func (p *Page) audit(ctx context.Context, change string, x *plan, err error) {
	if p.opts.Audit != nil {
		p.opts.Audit(ctx, "web."+change, cmp.Or(x.node, x.name), x.arguments, err)
	}
}

// keepDrained transfers leadership whenever the node has it while drained: the others may elect it
// again.
func (p *Page) keepDrained(ctx context.Context) {
	if p.opts.Load == nil {
		return
	}
	for handedOver := time.Now(); deadline.WaitTick(ctx, time.Second); {
		now := p.watch.clusterState.Load()
		if now == nil || !now.began.After(handedOver) || p.opts.Load.Out() == "" {
			continue
		}
		self := now.nodeCalled(now.self)
		other := slices.IndexFunc(now.nodes, func(m member) bool {
			return m.ID != now.self && m.Alive && m.Ready && m.Role != "nonvoter" && !m.isDrained()
		})
		if self == nil || self.Role != naming.RoleLeader || other < 0 {
			continue
		}
		transfer, cancel := context.WithTimeout(ctx, changeTime)
		if err := p.current().TransferLeadership(transfer, now.nodes[other].ID); err != nil {
			p.opts.Logger.Warn("cannot transfer leadership away from this drained node", "error", err)
		}
		cancel()
		handedOver = time.Now()
	}
}
