//go:build !race

// The race detector makes the compression of packages take minutes.  "make test-deb" runs this
// test.

package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/blakesmith/ar"
	"github.com/sassoftware/go-rpmutils"

	"github.com/pyro-cluster/pyro-cluster/internal/release/program"
)

// TestPackages makes the packages twice, which has to give the same bytes, and looks into them.
func TestPackages(t *testing.T) {
	t.Chdir("../../..")
	o := options{version: "v1.2.3", packageVersion: "1.2.3", created: time.Unix(1700000000, 0)}
	b := &builder{version: o.version, built: map[program.Target][]byte{}}
	common, err := makeTexts(t.Context(), b)
	if err != nil {
		t.Fatal(err)
	}
	var made [2]map[string][]byte
	for i := range made {
		o.dir, made[i] = t.TempDir(), map[string][]byte{}
		paths, err := makePackages(t.Context(), o, "amd64", b, common)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			if made[i][filepath.Base(path)], err = os.ReadFile(path); err != nil {
				t.Fatal(err)
			}
		}
	}
	const debName, rpmName = "pyro-cluster_1.2.3-1_amd64.deb", "pyro-cluster-1.2.3-1.x86_64.rpm"
	for _, name := range []string{debName, rpmName} {
		if made[0][name] == nil || !bytes.Equal(made[0][name], made[1][name]) {
			t.Errorf("%s: got %d and %d bytes, want the same package twice", name, len(made[0][name]), len(made[1][name]))
		}
	}
	deb, rpm := debFiles(t, made[0][debName]), rpmFiles(t, made[0][rpmName])
	for path, want := range map[string]string{
		"/usr/bin/pyro-cluster":                                  "\x7fELF",
		"/usr/lib/systemd/system/pyro-cluster.service":           "Type=notify",
		"/etc/pyro-cluster/config.yaml":                          "data-dir: ",
		"/usr/lib/pyro-cluster/check-upgrade":                    "config check",
		"/usr/share/bash-completion/completions/pyro-cluster":    "complete ",
		"/usr/share/fish/vendor_completions.d/pyro-cluster.fish": "complete ",
		"/usr/share/man/man1/pyro-cluster-server.1.gz":           "",
		"/usr/share/doc/pyro-cluster/changelog.gz":               "",
		"/usr/share/doc/pyro-cluster/copyright":                  "Mozilla Public License", // hashicorp/raft has this license
		"/usr/share/doc/pyro-cluster/sbom.cdx.json":              "pkg:golang/github.com/hashicorp/raft@",
		"/usr/share/zsh/vendor-completions/_pyro-cluster (deb)":  "#compdef pyro-cluster",
		"/usr/share/zsh/site-functions/_pyro-cluster (rpm)":      "#compdef pyro-cluster",
	} {
		path, format, _ := strings.Cut(path, " ")
		if text, ok := deb[path]; format != "(rpm)" && (!ok || !strings.Contains(text, want)) {
			t.Errorf("deb: %s: got %d bytes, want some with %q", path, len(text), want)
		}
		if text, ok := rpm[path]; format != "(deb)" && (!ok || !strings.Contains(text, want)) {
			t.Errorf("rpm: %s: got %d bytes, want some with %q", path, len(text), want)
		}
	}
	if got := deb["conffiles"]; strings.TrimSpace(got) != "/etc/pyro-cluster/config.yaml" {
		t.Errorf("conffiles: got %q, want the configuration alone, which upgrades keep", got)
	}
}

// debFiles returns the files of a package for Debian by their paths, and those for dpkg by their
// names.
func debFiles(t *testing.T, deb []byte) map[string]string {
	t.Helper()
	files := map[string]string{}
	for archive := ar.NewReader(bytes.NewReader(deb)); ; {
		part, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(part.Name, ".tar.gz") {
			continue
		}
		unzipped, err := gzip.NewReader(archive)
		if err != nil {
			t.Fatal(err)
		}
		prefix := "."
		if strings.HasPrefix(part.Name, "control") {
			prefix = "./"
		}
		for entries := tar.NewReader(unzipped); ; {
			h, err := entries.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(entries)
			if err != nil {
				t.Fatal(err)
			}
			files[strings.TrimPrefix(h.Name, prefix)] = string(text)
		}
	}
}

func rpmFiles(t *testing.T, rpm []byte) map[string]string {
	t.Helper()
	p, err := rpmutils.ReadRpm(bytes.NewReader(rpm))
	if err != nil {
		t.Fatal(err)
	}
	payload, err := p.PayloadReaderExtended()
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for {
		info, err := payload.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(payload)
		if err != nil {
			t.Fatal(err)
		}
		files[info.Name()] = string(text)
	}
}
