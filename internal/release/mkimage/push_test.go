package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/pyro-cluster/pyro-cluster/internal/release/program"
)

// TestPush pushes to a registry in memory, and pulls as machines with both processors do.  The
// program is that of this test, because all that matters is that it is one in Go.
func TestPush(t *testing.T) {
	t.Parallel()
	registryServer := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0)), registry.WithReferrersSupport(true)))
	defer registryServer.Close()
	tag, err := name.NewTag(strings.TrimPrefix(registryServer.URL, "http://") + "/pyro-cluster:v1.2.3")
	if err != nil {
		t.Fatal(err)
	}
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	own, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	build := func(_ context.Context, target program.Target) ([]byte, error) {
		if target.OS != "linux" || target.Version != "v1.2.3" {
			return nil, fmt.Errorf("told to build %+v", target)
		}
		return own, nil
	}
	var out bytes.Buffer
	if err := push(t.Context(), options{tag: tag, version: "v1.2.3"}, build, &out); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(out.String(), tag.String()+" [amd64 arm64] sha256:") {
		t.Errorf("printed %q", &out)
	}
	for _, arch := range pushed {
		img, err := remote.Image(tag, remote.WithPlatform(v1.Platform{OS: "linux", Architecture: arch}))
		if err != nil {
			t.Fatal(err)
		}
		config, err := img.ConfigFile()
		if err != nil {
			t.Fatal(err)
		}
		if config.Architecture != arch {
			t.Errorf("%s: got an image for %s", arch, config.Architecture)
		}
		digest, err := img.Digest()
		if err != nil {
			t.Fatal(err)
		}
		referring, err := remote.Referrers(tag.Digest(digest.String()))
		if err != nil {
			t.Fatal(err)
		}
		manifest, err := referring.IndexManifest()
		if err != nil {
			t.Fatal(err)
		}
		if len(manifest.Manifests) != 1 || manifest.Manifests[0].ArtifactType != string(billType) {
			t.Errorf("%s: %+v refer to the image, want a bill of materials", arch, manifest.Manifests)
		}
	}
}
