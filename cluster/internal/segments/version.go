package segments

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// versionFile has the format version of all files below its directory, in decimal digits.  The
// version is 1 if the file is missing.  Segment files cannot have a version header, because the state
// machine determines every byte of them.
const (
	versionFile   = "version"
	formatVersion = 1
)

// checkVersion refuses files of a newer format, which a repair would take for damaged and overwrite.
func checkVersion(dir string) error {
	path := filepath.Join(dir, versionFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	found, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err == nil {
		err = versions.Check(found, formatVersion)
	}
	if err != nil {
		return fmt.Errorf("segments: %s: %w", path, err)
	}
	return nil
}
