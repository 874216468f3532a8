package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

// outputs are the report files.  They are checked before the run, and written atomically.
type outputs[R any] []output[R]

type output[R any] struct {
	flag  string
	path  string // check resolves its symbolic links
	mode  fs.FileMode
	write func(R, io.Writer) error
}

// newFileMode is the mode of a newly created file.
const newFileMode = 0o644

func (f *runFlags) outputs() (outputs[*report.Report], error) {
	return checkOutputs([]output[*report.Report]{
		{flag: "--json", path: f.json, write: (*report.Report).Write},
		{flag: "--csv", path: f.csv, write: (*report.Report).WriteCSV},
		{flag: "--html", path: f.html, write: (*report.Report).WriteHTML},
		{flag: "--junit", path: f.junit, write: (*report.Report).WriteJUnit},
	})
}

// checkOutputs returns the outputs that have a path, and the errors of those that are not writable.
func checkOutputs[R any](all []output[R]) (outputs[R], error) {
	var out outputs[R]
	var errs []error
	for _, o := range all {
		if o.path == "" {
			continue
		}
		if err := o.check(); err != nil {
			errs = append(errs, env.Fail(env.ExitFailed, fmt.Errorf("%s: %w", o.flag, err), "name a file that can be written"))
			continue
		}
		for _, other := range out {
			if other.path == o.path {
				errs = append(errs, env.UsageError(fmt.Errorf("%s and %s name the same file", other.flag, o.flag), "give each a file of its own"))
			}
		}
		out = append(out, o)
	}
	return out, errors.Join(errs...)
}

// check finds out whether the file can be written, and leaves nothing behind.
func (o *output[R]) check() error {
	path, err := filepath.Abs(o.path)
	if err != nil {
		return err
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	o.path, o.mode = path, newFileMode
	info, err := os.Stat(path)
	switch {
	case err == nil && !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", path)
	case err == nil:
		o.mode = info.Mode().Perm()
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		f.Close()
	}
	f, err := o.temporary()
	if err != nil {
		return err
	}
	f.Close()
	return os.Remove(f.Name())
}

// temporary makes a file that can become the output by renaming.
func (o *output[R]) temporary() (*os.File, error) {
	f, err := os.CreateTemp(filepath.Dir(o.path), "."+filepath.Base(o.path)+".*")
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, &fs.PathError{Op: "create", Path: o.path, Err: e.Err} // the temporary name would not help the user
	}
	return f, err
}

func (out outputs[R]) save(rep R) error {
	for _, o := range out {
		if err := o.save(rep); err != nil {
			return fmt.Errorf("write %s: %w", o.path, err)
		}
	}
	return nil
}

func (o *output[R]) save(rep R) error {
	f, err := o.temporary()
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // gone already if all went well
	if err := errors.Join(o.write(rep, f), f.Chmod(o.mode), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), o.path)
}
