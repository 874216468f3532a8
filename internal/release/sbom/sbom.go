// Package sbom makes a bill of materials in the format CycloneDX: the Go modules that are in a
// program.  The list comes from the program itself, where the linker has left it.
package sbom

import (
	"bytes"
	"crypto/sha256"
	"debug/buildinfo"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// Product is the artifact that delivers the program, such as an image or a package.
type Product struct {
	Type    cdx.ComponentType
	Name    string
	Version string
	Created time.Time
}

// New returns the bill of materials of a product that consists of a Go program, as JSON.  The same
// input makes the same text.
func New(p Product, program []byte) ([]byte, error) {
	modules, err := Modules(program)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(program)
	product := cdx.Component{BOMRef: "product", Type: p.Type, Name: p.Name, Version: p.Version}
	executable := cdx.Component{
		BOMRef: "program", Type: cdx.ComponentTypeApplication, Name: "pyro-cluster", Version: p.Version,
		Hashes: &[]cdx.Hash{{Algorithm: cdx.HashAlgoSHA256, Value: fmt.Sprintf("%x", sum)}},
	}
	components := []cdx.Component{executable}
	var refs []string
	for _, m := range modules {
		url := packageURL(m)
		components = append(components, cdx.Component{BOMRef: url, Type: cdx.ComponentTypeLibrary, Name: m.Path, Version: m.Version, PackageURL: url})
		refs = append(refs, url)
	}
	bom := cdx.NewBOM()
	bom.SerialNumber = fmt.Sprintf("urn:uuid:%x-%x-8%03x-8%03x-%x", sum[0:4], sum[4:6], uint16(sum[6])<<4|uint16(sum[7])>>4, uint16(sum[8])<<4|uint16(sum[9])>>4, sum[10:16])
	bom.Metadata = &cdx.Metadata{Timestamp: p.Created.UTC().Format(time.RFC3339), Component: &product}
	bom.Components = &components
	bom.Dependencies = &[]cdx.Dependency{{Ref: product.BOMRef, Dependencies: &[]string{executable.BOMRef}}, {Ref: executable.BOMRef, Dependencies: &refs}}
	var b bytes.Buffer
	if err := cdx.NewBOMEncoder(&b, cdx.BOMFileFormatJSON).SetPretty(true).Encode(bom); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

// Modules returns the dependencies of a Go program, sorted by path.  They include the standard
// library, as "std".
func Modules(program []byte) ([]debug.Module, error) {
	info, err := buildinfo.Read(bytes.NewReader(program))
	if err != nil {
		return nil, fmt.Errorf("modules of the program: %w", err)
	}
	version, _, _ := strings.Cut(strings.TrimPrefix(info.GoVersion, "go"), " ") // drop the list of experiments
	all := []debug.Module{{Path: "std", Version: version}}
	for _, m := range info.Deps {
		if m.Replace != nil {
			m = m.Replace
		}
		all = append(all, *m)
	}
	slices.SortFunc(all, func(a, b debug.Module) int { return strings.Compare(a.Path, b.Path) })
	return all, nil
}

// packageURL returns the module's name in the form of https://github.com/package-url/purl-spec.
func packageURL(m debug.Module) string {
	return "pkg:golang/" + strings.ToLower(m.Path) + "@" + strings.ReplaceAll(m.Version, "+", "%2B")
}
