package nameserver

import (
	"context"
	"log/slog"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

func (s *Server) remove(ctx context.Context, args []any) (any, error) {
	name, prefix, regex := args[0], args[1], args[2]
	var c fsm.Command
	switch {
	case python.Truth(name) && name != any(protocol.ObjectID):
		text, ok := name.(string)
		if !ok { // no such key in Pyro's dict
			return 0, python.CheckHashable(name)
		}
		c = fsm.Command{Kind: fsm.KindRemove, Names: []string{text}}
	case python.Truth(prefix):
		text, err := prefixArg(prefix)
		if err != nil {
			return nil, err
		}
		c = fsm.Command{Kind: fsm.KindRemovePrefix, Name: text}
	case python.Truth(regex):
		if _, err := regexArg(regex); err != nil {
			return nil, err
		}
		c = fsm.Command{Kind: fsm.KindRemoveMatching, Name: regex.(string)}
	default:
		return 0, nil
	}
	if err := s.admit(ctx, &c); err != nil {
		return nil, err
	}
	if isStock(&c) {
		return s.removeStock(ctx, &c)
	}
	r, err := s.commit(ctx, c)
	if err != nil {
		return nil, err
	}
	return r.Count, nil
}

// removeStock performs the admitted removal c for a stock Pyro program, and returns the number of
// names removed.  Such a program removes its name when it stops, unaware that other servers share
// it.  So a group loses only its dead members, and a prefix or pattern spares the names under which
// live members have joined.  Removing such a name explicitly works: that is how its server leaves.
func (s *Server) removeStock(ctx context.Context, c *fsm.Command) (count int, err error) {
	v, err := s.view(ctx)
	if err != nil {
		return 0, err
	}
	names, err := selected(v, c)
	if err != nil {
		return 0, unavailable(err)
	}
	var spared []string
	for len(names) > 0 {
		p := planRemoval(v, names, c.Kind != fsm.KindRemove)
		done, err := s.commitIf(ctx, withOrigin(c, p.command))
		if err != nil {
			return count, err
		}
		if done {
			names = names[p.covered:]
			count += p.removed
			spared = append(spared, p.spared...)
			continue
		}

		// A name has changed since v, so plan again on a newer view.
		v, err = s.view(ctx)
		if err != nil {
			return count, err
		}
	}
	if len(spared) > 0 {
		s.changeLog.record(ctx, "remove spares live members", slog.String("name", summary(spared)))
	}
	return count, nil
}

// selected returns the names in v that the removal c matches.
func selected(v *fsm.View, c *fsm.Command) ([]string, error) {
	if c.Kind == fsm.KindRemovePrefix {
		return namesWithPrefix(v, c.Name), nil
	}
	prepared, err := Prepare(v, *c)
	return prepared.Names, err
}

// removal is one transaction of removeStock.
type removal struct {
	command fsm.Command
	covered int      // how many leading names the command covers
	removed int      // how many of the covered names it removes
	spared  []string // names that stay because they have live members
}

// planRemoval plans the removal of as many of the names as one command can hold.
func planRemoval(v *fsm.View, names []string, spareEntries bool) removal {
	p := removal{command: fsm.Command{Kind: fsm.KindTransact}}
	var gone []string
	for bytes := 0; p.covered < len(names) && bytes < protocol.MaxCommandBytes/2; p.covered++ {
		name := names[p.covered]
		bytes += len(name) + 16
		e, isEntry := v.Entry(name)
		g, isGroup := v.Group(name)
		switch {
		case !isEntry && !isGroup:
			continue
		case isEntry && spareEntries && isLiveMember(v, &e):
			p.spared = append(p.spared, name)
			continue
		case slices.ContainsFunc(g.Members, isAlive):
			p.spared = append(p.spared, name)
			for _, m := range removableMembers(&g) {
				bytes += len(name) + len(m.ID) + 16
				if bytes < protocol.MaxCommandBytes/2 { // the reaper takes the rest
					p.command.Steps = append(p.command.Steps, fsm.Command{Kind: fsm.KindLeave, Name: name, Member: fsm.Member{ID: m.ID}})
				}
			}
		default:
			gone = append(gone, name)
		}
		p.command.Conditions = append(p.command.Conditions, unchanged(v, name))
	}
	p.removed = len(gone)
	if p.removed > 0 {
		p.command.Steps = append(p.command.Steps, fsm.Command{Kind: fsm.KindRemove, Names: gone})
	}
	return p
}

func isAlive(m fsm.Member) bool { return !m.IsDead() }

// isLiveMember reports whether the tags of an entry have made it a member that is alive.
func isLiveMember(v *fsm.View, e *fsm.Entry) bool {
	return slices.ContainsFunc(protocol.GroupsOf(e.Tags), func(group string) bool {
		g, _ := v.Group(group)
		return slices.ContainsFunc(g.Members, func(m fsm.Member) bool { return m.ID == e.Name && m.ByTag && isAlive(m) })
	})
}

// removableMembers returns the dead members that a group can lose.  A member that made the group
// active/standby stays unless a live member requests that too.  Otherwise all standbys would become
// active at once.
func removableMembers(g *fsm.Group) []fsm.Member {
	asked := slices.ContainsFunc(g.Members, func(m fsm.Member) bool { return m.Primary && isAlive(m) })
	return slices.DeleteFunc(slices.Clone(g.Members), func(m fsm.Member) bool { return isAlive(m) || (m.Primary && !asked) })
}

// Prepare makes a command deterministic.  The leader calls it before the command enters the log.
// It turns a removal by regular expression into a removal of the names that match in v, which must
// be the state that the command will be applied to.
func Prepare(v *fsm.View, c fsm.Command) (fsm.Command, error) {
	if c.Kind != fsm.KindRemoveMatching {
		return c, nil
	}
	p, err := compile(c.Name)
	if err != nil {
		return c, err
	}
	names, err := p.filter(namesWithPrefix(v, ""))
	if err != nil {
		return c, err
	}
	c.Kind, c.Name, c.Names = fsm.KindRemove, "", names
	return c, nil
}

// namesWithPrefix returns the entries and groups whose names begin with prefix.
//
// The comparison is literal and case-sensitive, as in Pyro5's in-memory store.  Its sqlite store
// (5.17) uses LIKE instead, so that the prefix "test_" also selects, and removes, "testbench" and
// "Test-rack".  We do not copy that.
func namesWithPrefix(v *fsm.View, prefix string) (names []string) {
	for e := range v.Entries(prefix) {
		names = append(names, e.Name)
	}
	for g := range v.Groups(prefix) {
		names = append(names, g.Name)
	}
	return names
}
