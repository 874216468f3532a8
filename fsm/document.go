package fsm

import "iter"

// Document is a text that the cluster stores for its own services, such as the ACL.  It is
// replicated to every node, and included in backups.
type Document struct {
	Name     string
	Text     string
	Modified uint64 // revision of the last change
	Time     int64  // time of the last change, in nanoseconds since 1970
	Actor    string // who made that change, see [Command]
}

// Documents yields the documents whose name begins with prefix, sorted by name.
func (v *View) Documents(prefix string) iter.Seq[Document] { return withPrefix(v.documents, prefix) }
