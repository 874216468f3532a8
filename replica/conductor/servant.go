package conductor

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/patience"
)

// ObjectID is the id of the object that each node has for those who make replicated objects.
const ObjectID = "Pyro.Replicator"

// BeginTimeout is how long a new object may take until its first member is in step.
const BeginTimeout = 8 * time.Second

// Servant returns the object to register under [ObjectID]: replicate(name, definition) makes an
// object, or changes its definition, and returns its status; status(name) returns that, list() the
// names, and end(name) whether there was such an object.  A definition and a status are JSON texts.
func (s *Service) Servant() *expose.Servant {
	name := expose.Param{Name: "name"}
	return &expose.Servant{Class: "Replicator", Methods: []expose.Method{
		{Name: "replicate", Params: []expose.Param{name, {Name: "definition"}}, Contract: expose.Idempotent, Func: s.callReplicate},
		{Name: "status", Params: []expose.Param{name}, Contract: expose.ReadOnly, Func: s.callStatus},
		{Name: "list", Contract: expose.ReadOnly, Func: s.callList},
		{Name: "end", Params: []expose.Param{name}, Contract: expose.Idempotent, Func: s.callEnd},
	}}
}

// The actions that a [Guard] is asked about.
const (
	lookupAction   = "lookup"
	registerAction = "register"
	removeAction   = "remove"
)

// checkRunning returns an error that sends the client to another node, while this one starts.
func (s *Service) checkRunning() error {
	if !s.isRunning() {
		return notRun(python.ConnectionClosedError.New("this node is starting"))
	}
	return nil
}

// nameFor returns the name of an object, if the caller may do that to it.
func (s *Service) nameFor(ctx context.Context, action string, arg any) (string, error) {
	if err := s.checkRunning(); err != nil {
		return "", err
	}
	name, ok := arg.(string)
	if !ok || name == "" {
		return "", python.ValueError.New("name is %v, want a text", arg)
	}
	return name, s.opts.Guard.Check(ctx, action, name)
}

func (s *Service) callReplicate(ctx context.Context, args []any) (any, error) {
	name, err := s.nameFor(ctx, registerAction, args[0])
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(name, "Pyro.") || strings.ContainsFunc(name, func(r rune) bool { return r == '@' || unicode.IsSpace(r) }) {
		return nil, python.ValueError.New("name is %q, want one without @ and spaces that does not begin with Pyro.", name)
	}
	text, _ := args[1].(string)
	var d Definition
	if err := json.Unmarshal([]byte(text), &d); err != nil {
		return nil, python.ValueError.New("definition: %v", err)
	}
	if err := d.check(); err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	if err := s.try(ctx, &d); err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	settings, err := json.Marshal(d)
	if err != nil {
		return nil, err
	}
	view, err := s.cluster.View(ctx)
	if err != nil {
		return nil, closed(err)
	}
	if err := d.checkFree(name, view); err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	_, existed := view.Topic(topicOf(name))
	r, err := s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindPutTopic, Name: topicOf(name), Settings: string(settings)})
	if err != nil {
		return nil, closed(err)
	}
	if r.Code != fsm.OK {
		return nil, python.PyroError.New("the cluster refuses the log of %s (code %d): update all nodes", name, r.Code)
	}
	status, err := s.awaitStep(ctx, name, &d)
	if err != nil && !existed {
		s.forget(ctx, name, string(settings))
	}
	return status, err
}

// forget removes an object that has never worked, unless somebody has defined it anew meanwhile.
func (s *Service) forget(ctx context.Context, name, settings string) {
	view, err := s.cluster.View(ctx)
	if err != nil {
		return // status says what is wrong with the object
	}
	if t, ok := view.Topic(topicOf(name)); ok && t.Settings == settings {
		s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{t.Name}})
	}
}

// try connects to the members, and sees whether they have the methods.  One of them has to be
// there.
func (s *Service) try(ctx context.Context, d *Definition) error {
	reached, last := 0, error(nil)
	for _, text := range d.Members {
		uri, err := python.ParseURI(text)
		if err != nil {
			return err
		}
		dialing, cancel := context.WithTimeout(ctx, dialTimeout)
		conn, err := pipeline.Dial(dialing, uri, s.opts.Proxy)
		cancel()
		if err != nil {
			last = fmt.Errorf("member %s: %w", text, err)
			continue
		}
		methods := conn.Metadata().Methods
		conn.Close()
		reached++
		for _, method := range append([]string{d.Get, d.Set}, d.Read...) {
			if !slices.Contains(methods, method) {
				return fmt.Errorf("member %s has no method %q", text, method)
			}
		}
	}
	if reached == 0 {
		return last
	}
	return nil
}

// awaitStep returns the status of an object when it has the members of a definition, and one of
// them is in step.
func (s *Service) awaitStep(ctx context.Context, name string, d *Definition) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, BeginTimeout)
	defer cancel()
	var last Status
	for {
		var status Status
		answer, err := s.ask(ctx, &question{kind: askStatus, object: name})
		if err == nil {
			err = json.Unmarshal(answer, &status)
		}
		switch {
		case err == nil && d.isThatOf(&status) && slices.ContainsFunc(status.Members, func(m MemberStatus) bool { return m.InStep }):
			return string(answer), nil
		case err == nil:
			last = status
		case ctx.Err() == nil || last.Object == "":
			return "", closed(err)
		}
		if !patience.Pause(ctx, 4*askPause) {
			return "", notBegun(name, d, &last)
		}
	}
}

// notBegun returns the error for an object that had this status when time was up.
func notBegun(name string, d *Definition, s *Status) error {
	if !d.isThatOf(s) {
		return python.PyroError.New("somebody else has changed the members of %s meanwhile", name)
	}
	var troubles []string
	if s.Trouble != "" {
		troubles = append(troubles, s.Trouble)
	}
	for _, m := range s.Members {
		troubles = append(troubles, m.URI+": "+m.Trouble)
	}
	return python.PyroError.New("no member of %s takes the state: %s", name, strings.Join(troubles, "; "))
}

func (s *Service) callStatus(ctx context.Context, args []any) (any, error) {
	name, err := s.nameFor(ctx, lookupAction, args[0])
	if err != nil {
		return nil, err
	}
	view, err := s.cluster.View(ctx)
	if err != nil {
		return nil, closed(err)
	}
	if _, ok := view.Topic(topicOf(name)); !ok {
		return nil, unknownObject(name)
	}
	answer, err := s.ask(ctx, &question{kind: askStatus, object: name})
	return string(answer), closed(err)
}

func (s *Service) callList(ctx context.Context, _ []any) (any, error) {
	if err := s.checkRunning(); err != nil {
		return nil, err
	}
	view, err := s.cluster.View(ctx)
	if err != nil {
		return nil, closed(err)
	}
	allowed, err := s.opts.Guard.Allowed(ctx, lookupAction)
	if err != nil {
		return nil, err
	}
	names := []string{}
	for t := range view.Topics(topicOf("")) {
		if name := objectOf(&t); allowed(name) {
			names = append(names, name)
		}
	}
	return names, nil
}

func (s *Service) callEnd(ctx context.Context, args []any) (any, error) {
	name, err := s.nameFor(ctx, removeAction, args[0])
	if err != nil {
		return nil, err
	}
	r, err := s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{topicOf(name)}})
	return r.Count > 0, closed(err)
}
