// Package namerules has the rules that the name server and its clients share, beyond Pyro's own: waiting
// for a name that may return, recognizing a node behind an unknown address, and handing over the active
// role of a group.
package namerules
