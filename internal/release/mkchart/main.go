// Mkchart packs deploy/k8s/chart with a version, as "helm package" does, but needs only Go.
// "make chart" runs it.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/pyro-cluster/pyro-cluster/internal/release/version"
)

func main() {
	dir := flag.String("o", "bin", "`directory` for the chart")
	text := flag.String("version", "devel", "as git describe prints it")
	flag.Parse()
	path, err := run(*dir, *text)
	if err != nil {
		fmt.Fprintln(os.Stderr, "mkchart:", err)
		os.Exit(1)
	}
	fmt.Println(path)
}

// run writes the chart as an archive, whose path it returns.
func run(dir, text string) (path string, err error) {
	v, err := version.Parse(text)
	if err != nil {
		return "", err
	}
	files, err := readFiles(os.DirFS("deploy/k8s/chart"))
	if err != nil {
		return "", fmt.Errorf("read deploy/k8s/chart: %w", err)
	}
	files["Chart.yaml"] = withVersions(files["Chart.yaml"], v.Chart(), text)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	path = filepath.Join(dir, "pyro-cluster-"+v.Chart()+".tgz") // Helm's naming convention
	return path, os.WriteFile(path, archive(files), 0o644)
}

// The lines of Chart.yaml that have the versions.
var (
	versionLine    = regexp.MustCompile(`(?m)^version: .*$`)
	appVersionLine = regexp.MustCompile(`(?m)^appVersion: .*$`)
)

// withVersions returns the text of a Chart.yaml with other versions.
func withVersions(text, chart, app string) string {
	text = versionLine.ReplaceAllLiteralString(text, "version: "+chart)
	return appVersionLine.ReplaceAllLiteralString(text, "appVersion: "+strconv.Quote(app))
}

// readFiles returns the contents of all files by their paths.
func readFiles(chart fs.FS) (map[string]string, error) {
	files := map[string]string{}
	err := fs.WalkDir(chart, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := fs.ReadFile(chart, path)
		files[path] = string(text)
		return err
	})
	return files, err
}

// archive packs the files as Helm does, but without timestamps, so that the result is reproducible.
func archive(files map[string]string) []byte {
	var b bytes.Buffer
	zipped := gzip.NewWriter(&b)
	w := tar.NewWriter(zipped)
	var errs []error
	for _, path := range slices.Sorted(maps.Keys(files)) {
		errs = append(errs, w.WriteHeader(&tar.Header{Name: "pyro-cluster/" + path, Mode: 0o644, Size: int64(len(files[path]))}))
		_, err := w.Write([]byte(files[path]))
		errs = append(errs, err)
	}
	if err := errors.Join(append(errs, w.Close(), zipped.Close())...); err != nil {
		panic(err) // writing to memory cannot fail
	}
	return b.Bytes()
}
