// Package backupname makes and reads the file names of scheduled backups.  Such a name has the time
// at which its backup was begun, by the clock of the node that saved it.
package backupname

import "time"

const layout = "pyro-20060102T150405Z.backup"

// tolerance is how far the clock of a node that shares the directory may be ahead.
const tolerance = time.Minute

// At returns the name of a backup that begins at that time.  The names sort chronologically.
func At(t time.Time) string { return t.UTC().Format(layout) }

// Time returns the time in a name, or false if it is not the name of a scheduled backup.
func Time(name string) (time.Time, bool) {
	t, err := time.Parse(layout, name)
	return t, err == nil && At(t) == name // Parse also accepts fractions of a second
}

// IsFromFuture reports whether the time in a name is still to come.  Then either the clock that
// named the backup was wrong, or this machine's is.
func IsFromFuture(name string) bool {
	t, ok := Time(name)
	return ok && time.Until(t) > tolerance
}
