package fsm

import "iter"

// Document is a text that the cluster keeps for its programs, such as the rules of who may do what.
// Every node has it, and backups do.
type Document struct {
	Name     string
	Text     string
	Modified uint64 // revision of the last change
	Time     int64  // of the last change, in nanoseconds since 1970
	Actor    string // who made it, see [Command]
}

// Documents goes through the documents whose name begins with prefix, in the order of their names.
func (v *View) Documents(prefix string) iter.Seq[Document] { return withPrefix(v.documents, prefix) }
