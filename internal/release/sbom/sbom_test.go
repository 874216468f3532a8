package sbom_test

import (
	"bytes"
	"os"
	"regexp"
	"testing"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"

	"github.com/pyro-cluster/pyro-cluster/internal/release/sbom"
)

// TestNew makes the bill of this test's own program.  The go command lists no modules in tests but
// the standard library.
func TestNew(t *testing.T) {
	t.Parallel()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	p := sbom.Product{Type: cdx.ComponentTypeContainer, Name: "registry.example.org/x", Version: "v1", Created: time.Unix(1700000000, 0)}
	text, err := sbom.New(p, program)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := sbom.New(p, program); !bytes.Equal(text, again) || err != nil {
		t.Errorf("the same input made two bills, %v", err)
	}
	var bom cdx.BOM
	if err := cdx.NewBOMDecoder(bytes.NewReader(text), cdx.BOMFileFormatJSON).Decode(&bom); err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`^urn:uuid:[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-8[0-9a-f]{3}-[0-9a-f]{12}$`).MatchString(bom.SerialNumber) {
		t.Errorf("serial number: got %s, want a UUID of version 8", bom.SerialNumber)
	}
	if c := bom.Metadata.Component; c.Name != p.Name || c.Type != p.Type || bom.Metadata.Timestamp != "2023-11-14T22:13:20Z" {
		t.Errorf("got %+v of %s, want %+v", c, bom.Metadata.Timestamp, p)
	}
	found := map[string]bool{}
	for _, c := range *bom.Components {
		found[c.Name] = c.Version != "" && (c.PackageURL != "" || c.Hashes != nil)
	}
	for _, name := range []string{"pyro-cluster", "std"} {
		if !found[name] {
			t.Errorf("got the components %v, want %s with a version among them", found, name)
		}
	}
	known := map[string]bool{"product": true}
	for _, c := range *bom.Components {
		known[c.BOMRef] = true
	}
	for _, d := range *bom.Dependencies {
		for _, ref := range *d.Dependencies {
			if !known[ref] {
				t.Errorf("%s depends on %s, which is no component", d.Ref, ref)
			}
		}
	}
}

func TestNoProgram(t *testing.T) {
	t.Parallel()
	if _, err := sbom.New(sbom.Product{}, []byte("#!/bin/sh\n")); err == nil {
		t.Error("a shell script: got no error, want one")
	}
}
