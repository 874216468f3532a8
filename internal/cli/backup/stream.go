package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/backupname"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
)

// isStandardOutput reports whether path is "-" or another name of stdout, such as /dev/stdout.
func isStandardOutput(path string, stdout io.Writer) bool {
	f, ok := escape.Raw(stdout).(*os.File)
	if path == "-" || !ok {
		return path == "-"
	}
	named, err := os.Stat(path)
	if err != nil {
		return false
	}
	open, err := f.Stat()
	return err == nil && os.SameFile(named, open)
}

// streamBackup is [backups.Save] for standard output.
func streamBackup(stdout io.Writer, write func(io.Writer) error) (backups.Info, error) {
	f, isFile := escape.Raw(stdout).(*os.File)
	if isFile && term.IsTerminal(int(f.Fd())) {
		return backups.Info{}, env.UsageError(errors.New("standard output is a terminal"), "redirect it to a file or a pipe")
	}
	info, err := backups.Stream(stdout, write)
	if err != nil || !isFile {
		return info, err
	}
	if stat, err := f.Stat(); err == nil && stat.Mode().IsRegular() {
		return info, f.Sync()
	}
	return info, nil
}

// warnOfFutureBackups names the scheduled backups in dir whose time is still to come.
func warnOfFutureBackups(stderr io.Writer, dir string) {
	entries, _ := os.ReadDir(dir) // backups.Newest reports the error
	for _, e := range entries {
		if backupname.IsFromFuture(e.Name()) {
			escape.Fprintf(stderr, "warning: %s has a name from the future, so check this machine's clock; the backup with the highest revision is used\n",
				filepath.Join(dir, e.Name()))
		}
	}
}

// withBackupFile calls use with a regular file that has the backup at path.  A backup is verified
// as a whole before it is read, so standard input ("-") and pipes go to a temporary file first.  A
// directory stands for its newest scheduled backup.
func withBackupFile(cmd *cobra.Command, path string, use func(file string) error) error {
	source, name := cmd.InOrStdin(), "standard input"
	if path != "-" {
		switch info, err := os.Stat(path); {
		case err != nil || info.Mode().IsRegular():
			return use(path)
		case info.IsDir():
			warnOfFutureBackups(cmd.ErrOrStderr(), path)
			newest, err := backups.Newest(path)
			if err != nil {
				return env.FileError(err)
			}
			escape.Fprintln(cmd.ErrOrStderr(), "the newest backup is", newest)
			return use(newest)
		}
		f, err := os.Open(path)
		if err != nil {
			return env.FileError(err)
		}
		defer f.Close()
		source, name = f, path
	}
	spool, err := os.CreateTemp("", "pyro-backup-")
	if err == nil {
		defer os.Remove(spool.Name())
		_, err = io.Copy(spool, source)
		err = errors.Join(err, spool.Close())
	}
	if err != nil {
		return env.Fail(env.ExitFailed, err, "a backup from a pipe needs room in $TMPDIR")
	}
	if err := use(spool.Name()); err != nil {
		return renamedError{err, spool.Name(), name}
	}
	return nil
}

// renamedError replaces the path of a temporary file in an error's text with the name that the user
// gave.
type renamedError struct {
	err            error
	temporary, own string
}

func (e renamedError) Error() string { return strings.ReplaceAll(e.err.Error(), e.temporary, e.own) }
func (e renamedError) Unwrap() error { return e.err }
