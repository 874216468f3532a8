//go:build !linux

package proctree

// KnowsListeners reports whether [Tree.Listens] works on this system.
const KnowsListeners = false

// Listens reports whether one of the processes is known to listen on a TCP port.
func (t *Tree) Listens(int) bool { return false }
