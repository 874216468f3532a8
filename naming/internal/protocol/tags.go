package protocol

import (
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// ContractTag begins that tag.  The rest has "method=contract" for each method, between semicolons.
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

// ParseTags is a collection of str, or None.  Pyro stores any collection; other members than str
// could not be kept.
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
