package protocol

import "strings"

// activeMarkPrefix begins the name of an active mark: the lock by which a member of an
// active/standby group says that it may be running calls.  Each mark has a lease, and so a name, of
// its own.  Otherwise that of a dead member would keep its successor from having one.
const activeMarkPrefix = "$active."

// ActiveMarks returns how the names of a group's active marks begin.  The id of a lease follows.
func ActiveMarks(group string) string { return activeMarkPrefix + group + "@" }

// GroupOfActiveMark returns the group to which a lock belongs, if the lock is an active mark.
func GroupOfActiveMark(lock string) (group string, ok bool) {
	rest, hasPrefix := strings.CutPrefix(lock, activeMarkPrefix)
	end := strings.LastIndexByte(rest, '@')
	if !hasPrefix || end < 0 {
		return "", false
	}
	return rest[:end], true
}
