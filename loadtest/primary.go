package loadtest

import (
	"context"
	"fmt"
	"strings"
)

// findReplicated finds the program that the target "primary" refers to.
func (w *testbed) findReplicated(ctx context.Context) error {
	var all, replicated []string
	for _, p := range w.cfg.programs {
		var s service
		err := poll(ctx, func(ctx context.Context) (err error) {
			s, err = w.service(ctx, p.name)
			return err
		})
		if err != nil {
			return fmt.Errorf("find the primary: %w", err)
		}
		all = append(all, p.name)
		if s.hasPrimary {
			replicated = append(replicated, p.name)
			w.replicated = p
		}
	}
	switch len(replicated) {
	case 0:
		return fmt.Errorf("--fault has the target primary, but no replicated object with a primary has the name of a program (%s): target a program by its name", strings.Join(all, ", "))
	case 1:
		return nil
	}
	return fmt.Errorf("--fault has the target primary, but several programs have one (%s): target a program by its name", strings.Join(replicated, ", "))
}

// primary returns the name of the spawned process that is the primary.  It waits while another member takes
// over from one that a fault has hit.
func (w *testbed) primary(ctx context.Context) (names []string, err error) {
	object := spawnedGroup
	if w.replicated != nil {
		object = w.replicated.name
	}
	err = poll(ctx, func(ctx context.Context) error {
		s, err := w.service(ctx, object)
		if err != nil {
			return fmt.Errorf("find the primary: %w", err)
		}
		primary, err := primaryOf(s.members)
		if err != nil {
			return err
		}
		owners := w.listenersOf(w.copiesOf(w.replicated)).ownersOf(ctx, primary.URI)
		if len(owners) > 1 {
			return fmt.Errorf("%s all listen at the address of the primary, %s: target one by its name", strings.Join(owners, ", "), primary.URI)
		}
		names, err = someOf(w.running(owners), fmt.Sprintf("no running copy of %s listens at the address of the primary, %s", object, primary.URI))
		return err
	})
	return names, err
}
