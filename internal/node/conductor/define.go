package conductor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

func (s *Service) callReplicate(ctx context.Context, args []any) (any, error) {
	name, err := s.newName(ctx, args[0])
	if err != nil {
		return nil, err
	}
	text, _ := args[1].(string)
	var d Definition
	if err := json.Unmarshal([]byte(text), &d); err != nil {
		return nil, python.ValueError.New("definition: %v", err)
	}
	if err := d.check(); err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	if d.Group != "" { // the nodes will overwrite the states of the group's servers
		if err := s.opts.Guard.Check(ctx, registerAction, d.Group); err != nil {
			return nil, err
		}
	}
	mayCall, err := s.opts.Guard.Allowed(ctx, callAction)
	if err != nil {
		return nil, err
	}
	d.Callable = d.callableIDs(mayCall)
	absent, err := s.try(ctx, name, &d)
	if err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	view, err := s.cluster.View(ctx)
	if err != nil {
		return nil, asException(err)
	}
	if err := d.checkFree(name, view); err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	_, existed := view.Topic(topicOf(name))
	if existed && d.isOnlyMode() { // a switch waits for the members that are in sync now
		status, err := s.statusOf(ctx, name)
		if err != nil {
			return nil, asException(err)
		}
		for _, m := range status.Members {
			if !m.InStep {
				absent = append(absent, m.URI)
			}
		}
	}
	switch {
	case existed:
		_, err = s.command(ctx, requestDefine, name, &d)
	case d.isOnlyMode():
		err = unknownObject(name)
	default:
		err = s.putSettings(ctx, name, settings{Definition: d})
	}
	if err != nil {
		return nil, asException(err)
	}
	status, works, err := s.awaitSync(ctx, name, &d, absent)
	if !works && !existed {
		s.forget(ctx, name, &d)
	}
	return status, err
}

// forget removes an object that has never started, unless it was redefined meanwhile.
func (s *Service) forget(ctx context.Context, name string, d *Definition) {
	view, err := s.cluster.View(ctx)
	if err != nil {
		return // the object's status reports the problem
	}
	text, _ := json.Marshal(settings{Definition: *d}) // cannot fail: putSettings has encoded the same
	if t, ok := view.Topic(topicOf(name)); ok && t.Settings == string(text) {
		s.remove(ctx, name)
	}
}

// try connects to the members, and checks that they have the methods and are distinct servers.  It
// returns the unreachable ones, and fails if all listed members are unreachable.
func (s *Service) try(ctx context.Context, name string, d *Definition) (absent []string, err error) {
	members, last := d.endpointsIn(s.cluster.LocalView(), name), error(nil)
	seen := make(map[string]python.URI) // keyed by object ID and remote address
	for _, m := range members {
		dialing, cancel := context.WithTimeout(ctx, dialTimeout)
		conn, err := pipeline.Dial(dialing, m.uri, s.opts.Proxy)
		cancel()
		if err != nil {
			absent, last = append(absent, m.uri.String()), fmt.Errorf("member %s: %w", m.uri, err)
			continue
		}
		methods, address := conn.Metadata().Methods, conn.RemoteAddr()
		conn.Close()
		if _, isTCP := address.(*net.TCPAddr); isTCP {
			key := m.uri.Object + "@" + address.String()
			if other, ok := seen[key]; ok {
				return nil, fmt.Errorf("members %s and %s are the same server, %s: list each server once", other, m.uri, address)
			}
			seen[key] = m.uri
		}
		for _, method := range append([]string{d.Get, d.Set}, d.Read...) {
			if m.kind().needsProbe() && !slices.Contains(methods, method) {
				return nil, fmt.Errorf("member %s has no method %q", m.uri, method)
			}
		}
	}
	if d.Group == "" && len(absent) == len(members) {
		return nil, last
	}
	return absent, nil
}

func (s *Service) statusOf(ctx context.Context, name string) (status Status, err error) {
	answer, err := s.callLeader(ctx, &leaderRequest{kind: requestStatus, object: name})
	if err == nil {
		err = json.Unmarshal(answer, &status)
	}
	return status, err
}

// awaitSync waits until all members except the absent ones are in sync, and returns the object's
// status.  The members must be those that d names.  If d is nil, one member in sync is enough, and
// after the timeout so is one that is still loading.  works is false only if the object is known to
// have no member in sync.
func (s *Service) awaitSync(ctx context.Context, name string, d *Definition, absent []string) (text string, works bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, budget(ctx))
	defer cancel()
	anyMember := d == nil || d.isOnlyMode()
	var last Status
	for {
		status, err := s.statusOf(ctx, name)
		if err == nil {
			last = status
		} else if !deadline.HasEnded(ctx) || last.Object == "" {
			return "", true, asException(err)
		}
		var problems []string
		if last.Trouble != "" {
			problems = append(problems, last.Trouble)
		}
		works, all := false, true
		for _, m := range last.Members {
			works = works || m.InStep
			if !m.InStep {
				all = all && (d == nil || slices.Contains(absent, m.URI))
				problems = append(problems, m.URI+": "+cmp.Or(m.Trouble, "not in sync"))
			}
		}
		ours := anyMember || d.isThatOf(&last)
		stuck := ours && last.Starting && last.Trouble != ""
		switch {
		case ours && ((works && all) || (last.Group != "" && len(last.Members) == 0)):
			b, err := json.Marshal(last)
			return string(b), true, err
		// An unchanged definition has worked before.  After a restore its members need time to join again.
		case (!stuck || d == nil) && deadline.Sleep(ctx, 4*pollInterval):
		case stuck:
			return "", false, python.ValueError.New("%s cannot start: %s", name, last.Trouble)
		case !ours:
			return "", true, python.PyroError.New("another client has changed the members of %s meanwhile", name)
		case d == nil && slices.ContainsFunc(last.Members, func(m MemberStatus) bool { return m.Loading }):
			// The operation has succeeded: the object will serve once the member has loaded the state.
			b, err := json.Marshal(last)
			return string(b), true, err
		case works:
			return "", true, python.PyroError.New("%s works, but not all members are in sync: %s", name, strings.Join(problems, "; "))
		case last.Starting:
			return "", false, python.PyroError.New("a member of %s has not returned its state in time: it is busy, or needs a longer --timeout", name)
		default:
			return "", false, python.PyroError.New("no member of %s takes the state: %s", name, strings.Join(problems, "; "))
		}
	}
}
