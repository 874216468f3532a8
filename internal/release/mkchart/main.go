// Mkchart makes a Helm chart from the manifests in deploy/k8s, so that both install the same.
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
	"slices"
	"strings"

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
	files, err := chart(os.DirFS("deploy/k8s"), text, v)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	path = filepath.Join(dir, "pyro-cluster-"+v.Chart()+".tgz") // as Helm names it
	return path, os.WriteFile(path, archive(files), 0o644)
}

// chart returns the files of the chart by their paths.
func chart(k8s fs.FS, appVersion string, v version.Version) (map[string]string, error) {
	files := map[string]string{}
	err := fs.WalkDir(k8s, "chart", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := fs.ReadFile(k8s, path)
		files[strings.TrimPrefix(path, "chart/")] = string(text)
		return err
	})
	if err != nil {
		return nil, err
	}
	described, err := replace(files["Chart.yaml"], map[string]string{
		"\nversion: 0.0.0\n":    "\nversion: " + v.Chart() + "\n",
		"\nappVersion: devel\n": fmt.Sprintf("\nappVersion: %q\n", appVersion),
	})
	if err != nil {
		return nil, fmt.Errorf("chart/Chart.yaml: %w", err)
	}
	files["Chart.yaml"] = described
	for name, edits := range manifests {
		text, err := fs.ReadFile(k8s, name)
		if err != nil {
			return nil, err
		}
		made, err := template(string(text), edits)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if condition, ok := conditions[name]; ok {
			made = "{{- if " + condition + " }}\n" + made + "{{- end }}\n"
		}
		files["templates/"+strings.TrimPrefix(name, "base/")] = made
	}
	return files, nil
}

// template makes a template of a manifest.  The name of the release takes the place of "broker",
// and objects get the label that kustomization.yaml adds.
func template(manifest string, edits map[string]string) (string, error) {
	text, err := replace(manifest, edits)
	if err != nil {
		return "", err
	}
	const name = "labels: {app.kubernetes.io/name: broker"
	text = strings.ReplaceAll(text, " "+name, " "+name+", app.kubernetes.io/part-of: pyro-cluster")
	return strings.ReplaceAll(text, "broker", "{{ .Release.Name }}"), nil
}

// replace makes each replacement once.  Text that is missing, or there twice, is an error: the
// manifest was changed, and its template needs a thought.
func replace(text string, edits map[string]string) (string, error) {
	for _, old := range slices.Sorted(maps.Keys(edits)) {
		if n := strings.Count(text, old); n != 1 {
			return "", fmt.Errorf("%q is there %d times, want once: see internal/release/mkchart", old, n)
		}
		text = strings.Replace(text, old, edits[old], 1)
	}
	return text, nil
}

// archive packs the files as Helm does, without times: the same source makes the same bytes.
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
		panic(err) // into memory, which does not fail
	}
	return b.Bytes()
}
