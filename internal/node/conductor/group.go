package conductor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// The state methods of servers that join by themselves.
const (
	joinedGet = "pc_get_state"
	joinedSet = "pc_set_state"
)

// tokenDocuments returns the name prefix of the documents that hold an object's tokens.  Clients
// cannot read documents.
func tokenDocuments(object string) string { return "replicated-token/" + object + " " }

func tokenDocument(object, lease, uri string) string {
	return tokenDocuments(object) + uri + " " + lease
}

// endpointsIn returns the members.  A group's members are in the order in which they joined.  If
// there are more than maxMembers, suspected ones are left out first.
func (d *Definition) endpointsIn(view *fsm.View, object string) (members []endpoint) {
	add := func(text, token string) {
		uri, err := python.ParseURI(text)
		if err == nil && len(members) < maxMembers && !slices.ContainsFunc(members, func(m endpoint) bool { return m.uri == uri }) {
			members = append(members, endpoint{uri: uri, token: token, getsToken: token == "" && d.getsToken(uri)})
		}
	}
	for _, text := range d.Members {
		add(text, "")
	}
	if d.Group == "" {
		return members
	}
	g, _ := view.Group(d.Group)
	for _, m := range slices.SortedStableFunc(slices.Values(g.Members), func(a, b fsm.Member) int {
		if len(g.Members) > maxMembers && a.Health != b.Health {
			return cmp.Compare(a.Health, b.Health)
		}
		return cmp.Compare(a.Joined, b.Joined)
	}) {
		token := ""
		if doc, ok := view.Document(tokenDocument(object, m.Lease, m.URI)); ok {
			token = doc.Text
		}
		add(m.URI, token)
	}
	return members
}

// dropTokensOf deletes the tokens of an object whose leases have expired, or all of its tokens.
func (s *Service) dropTokensOf(ctx context.Context, object string, all bool) {
	view := s.cluster.LocalView()
	for doc := range view.Documents(tokenDocuments(object)) {
		_, lease, _ := strings.Cut(strings.TrimPrefix(doc.Name, tokenDocuments(object)), " ")
		if _, alive := view.Lease(lease); all || !alive {
			if _, err := s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindPutDocument, Name: doc.Name}); err != nil {
				return // the next change of the members tries again
			}
		}
	}
}

func memberArg(arg any) (python.URI, error) {
	uri, ok := arg.(python.URI)
	if text, isText := arg.(string); isText {
		var err error
		uri, err = python.ParseURI(text)
		ok = err == nil
	}
	if !ok || uri.Protocol != python.ProtocolObject {
		return uri, python.ValueError.New("uri is %v, want PYRO:object@host:port", arg)
	}
	return uri, nil
}

// maxTokenBytes bounds a token.
const maxTokenBytes = 256

func (s *Service) callJoin(ctx context.Context, args []any) (any, error) {
	name, err := s.newName(ctx, args[0])
	if err != nil {
		return nil, err
	}
	uri, err := memberArg(args[1])
	if err != nil {
		return nil, err
	}
	lease, _ := args[2].(string)
	token, _ := args[3].(string)
	if lease == "" || token == "" || len(token) > maxTokenBytes {
		return nil, python.ValueError.New("want the id of a lease, and a token of at most %d bytes", maxTokenBytes)
	}
	view, err := s.viewAfterEnd(ctx, name)
	if err != nil {
		return nil, asException(err)
	}
	leaseEnded := python.NamingError.New("lease has ended: %s", lease)
	if _, ok := view.Lease(lease); !ok {
		return nil, leaseEnded
	}
	if awaitsNewServer(view, name) {
		if s.isLeftOver(ctx, name, endpoint{uri: uri, token: token}) {
			// An error would make the server retry forever.  It learns the reason from the method
			// "member" instead.
			return nil, nil
		}
		view, err = s.viewAfterEnd(ctx, name) // another server may have created the object meanwhile
		if err != nil {
			return nil, asException(err)
		}
	}
	if err := s.openFor(ctx, view, name, uri); err != nil {
		return nil, asException(err)
	}
	r, err := s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindPutDocument, Name: tokenDocument(name, lease, uri.String()), Settings: token})
	if err == nil && r.Code == fsm.OK {
		join := fsm.Command{Kind: fsm.KindJoin, Name: name, Member: fsm.Member{ID: uri.String(), URI: uri.String()}}
		r, err = s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindTransact, Lease: fsm.Lease{ID: lease}, Steps: []fsm.Command{join}})
	}
	switch {
	case err != nil:
		return nil, asException(err)
	case r.Code == fsm.LeaseEnded:
		return nil, leaseEnded
	case r.Code != fsm.OK:
		return nil, python.PyroError.New("the cluster refuses %s as a member of %s (code %d)", uri, name, r.Code)
	}
	return nil, asException(s.leaveIfEnded(ctx, name, uri))
}

// leaveIfEnded undoes a join that has raced with the end of the object.  The group would otherwise
// outlive its object, and lead clients to a server that only nodes may call.
func (s *Service) leaveIfEnded(ctx context.Context, name string, uri python.URI) error {
	view, err := s.cluster.View(ctx)
	if err != nil {
		return err
	}
	if _, exists := view.Topic(topicOf(name)); exists && !isEnding(view, name) {
		return nil
	}
	_, err = s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindLeave, Name: name, Member: fsm.Member{ID: uri.String()}})
	return err
}

// openFor makes sure that name is an object that a server can join with a token, and creates it if
// necessary.
func (s *Service) openFor(ctx context.Context, view *fsm.View, name string, uri python.URI) error {
	_, isGroup := view.Group(name)
	if _, isEntry := view.Entry(name); isEntry {
		return python.ValueError.New("%s is the registered name of a single object: remove it, or choose another name", name)
	}
	t, exists := view.Topic(topicOf(name))
	if !exists {
		if isGroup {
			return python.ValueError.New("%s is an object group that is not replicated: stop its servers, or choose another name", name)
		}
		d := Definition{Get: joinedGet, Set: joinedSet, Mode: ModePrimary, Group: name}
		if err := d.checkFree(name, view); err != nil {
			return python.ValueError.New("%v", err)
		}
		return s.putSettings(ctx, name, settings{Definition: d})
	}
	switch d, err := definitionIn(&t); {
	case err != nil:
		return python.PyroError.New("%v", err)
	case !d.isOfPackage(name):
		return python.ValueError.New(`%s was defined with "pyro-cluster replicate": end it, or choose another name`, name)
	}
	return s.makeRoomFor(ctx, name, uri)
}

// memberReport is the result of the remote method "member".
type memberReport struct {
	Member  bool   `json:"member"`
	InSync  bool   `json:"in_sync"`
	Primary bool   `json:"primary"`
	Trouble string `json:"trouble"`
}

func (s *Service) callMember(ctx context.Context, args []any) (any, error) {
	uri, err := memberArg(args[1])
	action, object := lookupAction, fmt.Sprint(args[0])
	if may, err := s.opts.Guard.Allowed(ctx, registerAction); err == nil && may(object) { // a server that may join needs no lookup permission
		action = registerAction
	}
	name, view, d, failed := s.objectFor(ctx, action, args[0])
	if errors.Is(failed, python.NamingError) {
		view = s.cluster.LocalView() // objectFor has just brought it up to date
	}
	isMember := failed == nil && slices.ContainsFunc(d.endpointsIn(view, name), func(m endpoint) bool { return m.uri == uri })
	var r memberReport
	switch {
	case failed != nil && !errors.Is(failed, python.NamingError):
		return nil, failed
	case err != nil:
		return nil, err
	case !isMember && (isEnding(view, object) || awaitsNewServer(view, object)):
		// Report it as a member: a server of any release would otherwise try to join again at once.
		r.Member, r.Trouble = true, endedText(object)
	case failed != nil:
		r.Trouble = plainText(failed)
	case !isMember:
		r.Trouble = "it is no member of " + name
	default:
		status, err := s.statusOf(ctx, name)
		if err != nil {
			return nil, asException(err)
		}
		r.Member, r.Trouble = true, cmp.Or(status.Trouble, "not connected yet")
		if i := slices.IndexFunc(status.Members, func(m MemberStatus) bool { return m.URI == uri.String() }); i >= 0 && !status.Starting && !status.Suspended {
			m := status.Members[i]
			// A lagging server stays ready.  Steady writes could otherwise block a deployment for good.
			r.InSync, r.Primary, r.Trouble = m.canTakeOver(), m.Primary, m.Trouble
		}
	}
	text, err := json.Marshal(r)
	return string(text), err
}

func (s *Service) callLeave(ctx context.Context, args []any) (any, error) {
	uri, err := memberArg(args[1])
	name, view, d, failed := s.objectFor(ctx, registerAction, args[0])
	switch {
	case errors.Is(failed, python.NamingError):
		return nil, nil
	case failed != nil || err != nil:
		return nil, cmp.Or(failed, err)
	case d.Group == "":
		return nil, python.ValueError.New(`the members of %s are listed: change them with "pyro-cluster replicate"`, name)
	}
	if err := s.opts.Guard.Check(ctx, registerAction, d.Group); err != nil {
		return nil, err
	}
	g, _ := view.Group(d.Group)
	for _, m := range g.Members {
		if isURI(m.URI, uri) {
			if _, err := s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindLeave, Name: d.Group, Member: fsm.Member{ID: m.ID}}); err != nil {
				return nil, asException(err)
			}
		}
	}
	if _, err := s.command(ctx, requestSettle, name, nil); !errors.Is(err, errEnded) {
		return nil, asException(err)
	}
	return nil, nil
}
