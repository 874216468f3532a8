package nameserver

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/protocol/errcode"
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
