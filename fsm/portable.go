package fsm

// portableFormat is the format of the oldest release that reads backups.
const portableFormat = 3

// Portable returns the same state in a format that all released clients read.  It drops nothing:
// they send one request both to export names and to save a backup without events.  A cluster that
// is restored from it raises the format again.
//
// It must not be saved with events, whose records may need the present format.
func (v *View) Portable() *View {
	next := *v
	// Each format needs a step here.  Without one the state keeps its format, and nothing is lost.
	if next.format >= 4 && next.format <= 7 { // which added commands, events and documents, but no records of snapshots
		next.format = portableFormat
	}
	return &next
}
