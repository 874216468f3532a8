package protocol

import (
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// ContractTag begins the tag that holds a group's contract.  The rest is "method=contract" for each
// method, separated by semicolons.
const ContractTag = "contract:"

// IsContractTag reports whether a tag is the contract of a group.
func IsContractTag(tag string) bool { return strings.HasPrefix(tag, ContractTag) }

// GroupsOf returns the groups that tags name.
func GroupsOf(tags []string) (groups []string) {
	for _, tag := range tags {
		if group, ok := fsm.GroupOfTag(tag); ok {
			groups = append(groups, group)
		}
	}
	return groups
}

// ParseTags returns a collection of str, or None, as sorted tags without duplicates.  Pyro accepts
// members of any type, but the registry stores only text.
func ParseTags(v any) ([]string, error) {
	if v == nil {
		return nil, nil
	}
	if _, ok := v.(string); ok {
		return nil, python.TypeError.New("metadata should not be a str, but another iterable (set, list, etc)")
	}
	items, err := python.Members(v)
	if err != nil {
		return nil, err
	}
	tags := make([]string, 0, len(items))
	for _, item := range items {
		tag, ok := item.(string)
		if !ok {
			return nil, python.TypeError.New("metadata must be strings, not %s", python.ClassName(item))
		}
		tags = append(tags, tag)
	}
	slices.Sort(tags)
	return slices.Compact(tags), nil
}
