// Mkchart packs the charts in deploy/k8s with a version, as "helm package" does, but needs only Go.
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

// chart is a folder, and the name in its Chart.yaml.
type chart struct{ folder, name string }

var charts = []chart{
	{"deploy/k8s/chart", "pyro-cluster"},
	{"deploy/k8s/server-chart", "pyro-cluster-server"},
}

func main() {
	dir := flag.String("o", "bin", "`directory` for the charts")
	text := flag.String("version", "devel", "as git describe prints it")
	flag.Parse()
	for _, c := range charts {
		path, err := c.pack(*dir, *text)
		if err != nil {
			fmt.Fprintln(os.Stderr, "mkchart:", err)
			os.Exit(1)
		}
		fmt.Println(path)
	}
}

// pack writes the chart as an archive, whose path it returns.
func (c chart) pack(dir, text string) (path string, err error) {
	v, err := version.Parse(text)
	if err != nil {
		return "", err
	}
	files, err := readFiles(os.DirFS(c.folder))
	if err != nil {
		return "", fmt.Errorf("read %s: %w", c.folder, err)
	}
	files["Chart.yaml"] = withVersions(files["Chart.yaml"], v.Chart(), text)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	path = filepath.Join(dir, c.name+"-"+v.Chart()+".tgz") // Helm's naming convention
	return path, os.WriteFile(path, archive(c.name, files), 0o644)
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
func readFiles(folder fs.FS) (map[string]string, error) {
	files := map[string]string{}
	err := fs.WalkDir(folder, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := fs.ReadFile(folder, path)
		files[path] = string(text)
		return err
	})
	return files, err
}

// archive packs the files as Helm does, but without timestamps, so that the result is reproducible.
func archive(name string, files map[string]string) []byte {
	var b bytes.Buffer
	zipped := gzip.NewWriter(&b)
	w := tar.NewWriter(zipped)
	var errs []error
	for _, path := range slices.Sorted(maps.Keys(files)) {
		errs = append(errs, w.WriteHeader(&tar.Header{Name: name + "/" + path, Mode: 0o644, Size: int64(len(files[path]))}))
		_, err := w.Write([]byte(files[path]))
		errs = append(errs, err)
	}
	if err := errors.Join(append(errs, w.Close(), zipped.Close())...); err != nil {
		panic(err) // writing to memory cannot fail
	}
	return b.Bytes()
}
