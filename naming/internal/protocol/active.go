package protocol

import "strings"

// activeMarkPrefix begins the name of an active mark: the lock by which a member of an active/standby
// group says that it may be running calls.  Each mark has its own lease and its own name, or a dead
// member's mark would block its successor's.
const activeMarkPrefix = "$active."

// ActiveMarks returns the name prefix of a group's active marks.  The id of a lease follows.
func ActiveMarks(group string) string { return activeMarkPrefix + group + "@" }

// GroupOfActiveMark returns the group to which a lock belongs, if the lock is an active mark.
func GroupOfActiveMark(lock string) (group string, ok bool) {
	rest, hasPrefix := strings.CutPrefix(lock, activeMarkPrefix)
	group, _, hasAt := strings.CutLast(rest, "@")
	if !hasPrefix || !hasAt {
		return "", false
	}
	return group, true
}
