package fsm

// portableFormat is the last format that added records to a snapshot, other than those about single events.
const portableFormat = 3

// Portable returns the state for a backup without events.  It drops the schedules and dead letters, which
// describe events that such a backup lacks, by going back to a format without them.  It must drop nothing
// else.  A cluster that is restored from it raises the format again.
//
// It must not be saved with events, whose records may need the present format.
func (v *View) Portable() *View {
	next := *v
	// Each format needs a step here.  Without one the state keeps its format, and nothing is lost.
	// Formats 4 to 7 and 9 added no records to snapshots.  Those of format 8 only describe single events.
	// Format 10 added ids of events, and [Member].Problem, which each running member reports again.
	if next.format >= 4 && next.format <= 10 {
		next.format = portableFormat
	}
	return &next
}
