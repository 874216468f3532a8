package nameserver

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// differences returns a line for each method whose contract differs between a and b, sorted by
// name.
func differences(a, b map[string]string) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(a)) {
		if other, ok := b[name]; ok && other != a[name] {
			lines = append(lines, fmt.Sprintf("%s: %s, and %s", name, a[name], other))
		}
	}
	return lines
}

// groupContract returns the contract among the tags of a group.
func groupContract(tags []string) map[string]string {
	contract := make(map[string]string)
	for _, tag := range tags {
		if text, ok := strings.CutPrefix(tag, protocol.ContractTag); ok {
			for method := range strings.SplitSeq(text, ";") {
				name, promise, _ := strings.Cut(method, "=")
				contract[name] = promise
			}
		}
	}
	return contract
}

// withContract replaces the contract among the tags of a group.
func withContract(tags []string, contract map[string]string) []string {
	methods := make([]string, 0, len(contract))
	for _, name := range slices.Sorted(maps.Keys(contract)) {
		methods = append(methods, name+"="+contract[name])
	}
	tags = slices.DeleteFunc(slices.Clone(tags), protocol.IsContractTag)
	return append(tags, protocol.ContractTag+strings.Join(methods, ";"))
}

// joinWithContract returns the command that joins a group and merges contract into the group's.
// Methods that the group has already must match, unless renew is set or no other member is alive.
// If the group's contract changes, the command is conditional on the group being as in v.
func joinWithContract(v *fsm.View, join fsm.Command, contract map[string]string, renew bool) (fsm.Command, error) {
	g, _ := v.Group(join.Name)
	known, all := groupContract(g.Tags), make(map[string]string)
	if slices.ContainsFunc(g.Members, func(m fsm.Member) bool { return m.ID != join.Member.ID && !m.IsDead() }) {
		all = maps.Clone(known)
	}
	if lines := differences(contract, all); len(lines) > 0 && !renew {
		return join, errcode.ContractMismatch.New("%s (the new member's, and the group's): %s", join.Name, strings.Join(lines, "; "))
	}
	maps.Copy(all, contract)
	if maps.Equal(all, known) {
		return join, nil // the usual case; unconditional, so concurrent joins do not conflict
	}
	return fsm.Command{
		Kind:       fsm.KindTransact,
		Conditions: []fsm.Condition{{Name: join.Name, Revision: g.Version}},
		Steps:      []fsm.Command{join, {Kind: fsm.KindSetTags, Name: join.Name, Tags: withContract(g.Tags, all)}},
	}, nil
}

// onlyLeftoversDiffer reports whether contract differs from the group's, but only in plain methods that
// no other member has any more, as after the rollback of a canary.  Replacing those is safe, since no
// client retries a call that it has sent to that canary.  The members themselves say what they have, and
// one that does not answer may have any method.
func (s *Server) onlyLeftoversDiffer(ctx context.Context, v *fsm.View, join fsm.Command, contract map[string]string) bool {
	g, _ := v.Group(join.Name)
	var disputed []string
	for method, old := range groupContract(g.Tags) {
		if wanted, has := contract[method]; !has || wanted == old {
			continue
		}
		if old != expose.Plain.String() {
			return false
		}
		disputed = append(disputed, method)
	}
	if len(disputed) == 0 {
		return false
	}
	var others []string
	for _, m := range g.Members {
		if m.ID != join.Member.ID && !m.IsDead() {
			others = append(others, m.URI)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout/2) // clients soon give a slow node up
	defer cancel()
	var inUse atomic.Bool
	inParallel(others, func(_ int, uri string) {
		if !inUse.Load() && s.mayHaveAny(ctx, uri, disputed) {
			inUse.Store(true)
		}
	})
	return !inUse.Load()
}

// mayHaveAny reports false if a member answers, and has none of the methods.
func (s *Server) mayHaveAny(ctx context.Context, member string, methods []string) bool {
	uri, err := python.ParseURI(member)
	if err != nil {
		return true
	}
	var offered core.Metadata
	err = s.probes.inEitherMode(ctx, uri, func(proxy *probeProxy) (err error) {
		defer func() { _ = proxy.Close() }()
		offered, err = proxy.Metadata(ctx)
		return err
	})
	return err != nil || slices.ContainsFunc(methods, func(m string) bool { return slices.Contains(offered.Methods, m) })
}

// contractArg reads a dict of texts; nil stands for none.
func contractArg(v any) (map[string]string, error) {
	if v == nil {
		return nil, nil
	}
	var contract map[string]string
	if err := python.Convert(&contract, v); err != nil {
		return nil, python.ValueError.New("contract is %s, want a dict of texts by method", python.TypeName(v))
	}
	for name, promise := range contract {
		if name == "" || strings.ContainsAny(name, "=;") || strings.Contains(promise, ";") {
			return nil, python.ValueError.New("contract has %q for method %q, want texts without semicolons", promise, name)
		}
	}
	return contract, nil
}
