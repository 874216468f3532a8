package authority

import "io/fs"

// copyOwner does nothing, since a new file inherits its directory's permissions on Windows.
func copyOwner(string, fs.FileInfo) error { return nil }
