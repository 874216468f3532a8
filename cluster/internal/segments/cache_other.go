//go:build !linux

package segments

// uncache does nothing on this system.
func uncache(string) {}
