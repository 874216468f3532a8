package main

import (
	"context"
	"fmt"
	"io"

	"github.com/google/go-containerregistry/pkg/authn"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/pyro-cluster/pyro-cluster/internal/release/program"
)

// pushed lists the architectures of a pushed image.
var pushed = []string{"amd64", "arm64"}

// billType is the type of a bill of materials in a registry.
const billType types.MediaType = "application/vnd.cyclonedx+json"

// push pushes a multi-architecture image.  It attaches a bill of materials to each architecture's
// image, where scanners look for it.  It uses Docker's registry credentials.
func push(ctx context.Context, o options, build func(context.Context, program.Target) ([]byte, error), stdout io.Writer) error {
	access := []remote.Option{remote.WithContext(ctx), remote.WithAuthFromKeychain(authn.DefaultKeychain)}
	index := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	var bills []v1.Image
	for _, arch := range pushed {
		o.arch = arch
		built, err := build(ctx, program.Target{OS: "linux", Arch: arch, Version: o.version})
		if err != nil {
			return err
		}
		img, err := newImage(o, built)
		if err != nil {
			return err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: arch}}})
		bill, err := billOf(o, img, built)
		if err != nil {
			return err
		}
		bills = append(bills, bill)
	}
	if err := remote.WriteIndex(o.tag, index, access...); err != nil {
		return fmt.Errorf("push %s: %w", o.tag, err)
	}
	for _, bill := range bills {
		digest, err := bill.Digest()
		if err != nil {
			return err
		}
		if err := remote.Write(o.tag.Digest(digest.String()), bill, access...); err != nil {
			return fmt.Errorf("push the bill of materials of %s: %w", o.tag, err)
		}
	}
	digest, err := index.Digest()
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(stdout, "%s %v %s\n", o.tag, pushed, digest)
	return err
}

// billOf returns the bill of materials as an OCI artifact whose subject is img.
func billOf(o options, img v1.Image, built []byte) (v1.Image, error) {
	text, err := bill(o, built)
	if err != nil {
		return nil, err
	}
	image, err := partial.Descriptor(img)
	if err != nil {
		return nil, err
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), billType)
	with, err := mutate.AppendLayers(base, static.NewLayer(text, billType))
	if err != nil {
		return nil, err
	}
	return mutate.Subject(with, *image).(v1.Image), nil
}
