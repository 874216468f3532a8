//go:build unix

package loadtest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestChoiceOfPython(t *testing.T) {
	const has, lacks = "exit 0", "echo No module named pyro_cluster; exit 1"
	for _, test := range []struct {
		name, flag     string
		onPath, beside string // what each Python does; empty if it is missing
		want           string // the end of the chosen path
		wantErr        string
	}{
		{name: "both have the package", flag: "python3", onPath: has, beside: has, want: "python3"},
		{name: "the PATH's lacks it", flag: "python3", onPath: lacks, beside: has, want: "/venv/python"},
		{name: "the PATH has none", flag: "python3", beside: has, want: "/venv/python"},
		{name: "both lack it", flag: "python3", onPath: lacks, beside: lacks, wantErr: "--python python3: No module named"},
		{name: "the user has chosen", flag: "pypy", onPath: lacks, beside: has, wantErr: "--python pypy: No module named"},
	} {
		t.Run(test.name, func(t *testing.T) {
			path, venv := t.TempDir(), filepath.Join(t.TempDir(), "venv")
			t.Setenv("PATH", path)
			write := func(dir, name, script string) error {
				if script == "" {
					return nil
				}
				return os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700)
			}
			// pipx puts a link to the program on the PATH.
			link := filepath.Join(path, "pyro-cluster")
			err := errors.Join(
				os.Mkdir(venv, 0o700),
				write(path, test.flag, test.onPath),
				write(venv, "python", test.beside),
				write(venv, "pyro-cluster", has),
				os.Symlink(filepath.Join(venv, "pyro-cluster"), link),
			)
			if err != nil {
				t.Fatal(err)
			}

			c := &Config{Script: "load.py", Python: test.flag, Program: link}
			err = c.checkPython(t.Context())
			if test.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), test.wantErr) {
					t.Errorf("got %v, want %q", err, test.wantErr)
				}
			} else if err != nil || !strings.HasSuffix(c.Python, test.want) {
				t.Errorf("got %q, %v, want %q", c.Python, err, test.want)
			}
		})
	}
}
