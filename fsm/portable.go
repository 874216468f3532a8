package fsm

// portableFormat is the format of the oldest release that reads backups.
const portableFormat = 3

// Portable returns the same state in a format that all released clients read.  It must drop nothing
// but data about single events, because those clients use the same request to export names and to
// save a backup without events.  A cluster that is restored from it raises the format again.
//
// It must not be saved with events, whose records may need the present format.
func (v *View) Portable() *View {
	next := *v
	// Each format needs a step here.  Without one the state keeps its format, and nothing is lost.
	// Formats 4 to 7 and 9 added no records to snapshots.  Those of format 8 only describe single events.
	if next.format >= 4 && next.format <= 9 {
		next.format = portableFormat
	}
	return &next
}
