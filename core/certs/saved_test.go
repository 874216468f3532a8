package certs_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

// resave writes a changed copy of a file.
func resave(t *testing.T, file string, change func(string) string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(t.TempDir(), "changed.pem")
	if err := os.WriteFile(file, []byte(change(string(text))), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestPEMAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	cert, key := testcert.New(t, "ca").Issue(t, "localhost")
	for name, change := range map[string]func(string) string{
		"byte order mark": func(s string) string { return "\ufeff" + s },
		"CR":              func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"UTF-16":          func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" },
		"indented":        func(s string) string { return "  " + strings.ReplaceAll(s, "\n", "\n  ") },
		"Latin-1 comment": func(s string) string { return "friendlyName: B\xfcro\n" + s },
		"no final LF":     strings.TrimSpace,
	} {
		bundle := resave(t, cert, func(s string) string { return change(s) + change(s) })
		files, err := certs.Open(certs.Options{Cert: resave(t, cert, change), Key: resave(t, key, change), CA: bundle})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if _, cas := files.Certificates(); len(cas) != 2 {
			t.Errorf("%s: %d certificates in a bundle of 2", name, len(cas))
		}
	}
}

func TestDamagedCAIsReported(t *testing.T) {
	t.Parallel()
	cert, _ := testcert.New(t, "ca").Issue(t, "localhost")
	bundle := resave(t, cert, func(s string) string { return strings.Replace(s, "\nM", "\n?", 1) + s })
	var log strings.Builder
	if _, err := certs.Open(certs.Options{CA: bundle, Logger: slog.New(slog.NewTextHandler(&log, nil))}); err != nil || !strings.Contains(log.String(), bundle) {
		t.Errorf("got %v and the log %q, want a warning that names the file", err, &log)
	}
}

func TestDamagedFileInCADirectory(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ca")
	damaged := resave(t, ca.File, func(text string) string { return text[:100] + strings.Repeat("\x00", 100) })
	if _, err := certs.Open(certs.Options{CA: damaged}); err == nil || !strings.Contains(err.Error(), damaged+": line 3: has a NUL") {
		t.Errorf("the file alone: got %v, want an error that names it", err)
	}
	if err := os.Rename(damaged, filepath.Join(filepath.Dir(ca.File), "old.pem")); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	files, err := certs.Open(certs.Options{CA: filepath.Dir(ca.File), Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	if _, trusted := files.Certificates(); len(trusted) != 1 || !strings.Contains(log.String(), "old.pem") {
		t.Errorf("got %d certificates and the log %q, want one, and a warning about old.pem", len(trusted), &log)
	}
}
