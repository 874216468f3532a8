package spawn

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

// Dir is a temporary directory that is removed even if this program is killed: a small guard process
// waits for EOF on a pipe, and then removes it.  Windows has no guard, so there the directory stays
// unless Remove is called.
type Dir struct {
	Path  string
	guard *exec.Cmd
	pipe  io.WriteCloser
}

// guardScript reads until the other end of the pipe is gone.  Children that are being killed may
// write once more, hence the second try.
const guardScript = `trap '' INT TERM HUP; cat >/dev/null; rm -rf -- "$1" || { sleep 1; rm -rf -- "$1"; }`

// TempDir makes a directory.  The caller calls Remove.
func TempDir(prefix string) (*Dir, error) {
	path, err := os.MkdirTemp("", prefix)
	if err != nil {
		return nil, err
	}
	if runtime.GOOS == "windows" {
		return &Dir{Path: path}, nil
	}
	d := &Dir{Path: path, guard: exec.Command("sh", "-c", guardScript, "sh", path)}
	d.guard.SysProcAttr = OwnGroup() // Ctrl-C must not end the guard
	if d.pipe, err = d.guard.StdinPipe(); err == nil {
		err = d.guard.Start()
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return d, nil
}

// Remove removes the directory.  It may be called again.
func (d *Dir) Remove() error {
	err := os.RemoveAll(d.Path)
	if err != nil && runtime.GOOS == "windows" {
		err = removeEach(d.Path)
	}
	if d.pipe == nil {
		return err
	}
	err = errors.Join(err, d.pipe.Close(), d.guard.Wait())
	d.pipe = nil
	return err
}

// removeEach removes a tree with os.Remove, since Wine 8 lacks the system call that os.RemoveAll uses.
func removeEach(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		remove := os.Remove
		if entry.IsDir() {
			remove = removeEach
		}
		err = errors.Join(err, remove(filepath.Join(dir, entry.Name())))
	}
	return errors.Join(err, os.Remove(dir))
}
