package nameserver

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// selectiveStore is a [Store] that can wait for a part of the state, as a node of package cluster can.
type selectiveStore interface {
	NextAbout(ctx context.Context, revision uint64, subjects ...fsm.Subject) (*fsm.View, error)
}

// next waits for a state past a revision in which one of the subjects may have changed.
func (s *Server) next(ctx context.Context, revision uint64, subjects ...fsm.Subject) (*fsm.View, error) {
	if store, ok := s.store.(selectiveStore); ok {
		return store.NextAbout(ctx, revision, subjects...)
	}
	return s.store.Next(ctx, revision)
}

// groupSubjects returns the subjects that the result of [Server.group] depends on.
func groupSubjects(name string, ofNodes bool) []fsm.Subject {
	subjects := []fsm.Subject{
		{Kind: fsm.AboutName, Name: name},
		{Kind: fsm.AboutTopic, Name: protocol.ReplicatedPrefix + name},
	}
	if ofNodes {
		subjects = append(subjects, fsm.Subject{Kind: fsm.AboutNodes})
	}
	return subjects
}

// claimSubject returns the claim that a command makes.
func claimSubject(c *fsm.Command) fsm.Subject {
	return fsm.Subject{Kind: fsm.AboutClaim, Name: c.Name, Lease: c.Lease.ID}
}

// subject returns a subject that covers all selected changes.
func (s *selection) subject() fsm.Subject {
	switch {
	case s.name != "":
		return fsm.Subject{Kind: fsm.AboutName, Name: s.name}
	case s.tag != "":
		return fsm.Subject{Kind: fsm.AboutTag, Name: s.tag}
	}
	return fsm.Subject{Kind: fsm.AboutPrefix, Name: s.prefix}
}
