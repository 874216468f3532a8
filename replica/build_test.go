package replica

import (
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
)

func TestNameOfRevision(t *testing.T) {
	t.Parallel()
	set := func(key, value string) func(*debug.BuildInfo) {
		return func(info *debug.BuildInfo) {
			info.Settings = append(info.Settings, debug.BuildSetting{Key: key, Value: value})
		}
	}
	nameAfter := func(change func(*debug.BuildInfo)) string {
		info := &debug.BuildInfo{Path: "shop", GoVersion: "go1.27.5", Deps: []*debug.Module{{Path: "money", Version: "v1.0.0"}}}
		set("vcs.revision", strings.Repeat("a", 40))(info)
		set("vcs.modified", "false")(info)
		change(info)
		name, _ := nameOfRevision(info)
		return name
	}
	base := nameAfter(set("GOARCH", "amd64"))
	if other := nameAfter(set("GOARCH", "arm64")); base == "" || other != base {
		t.Errorf("two architectures have the names %q and %q", base, other)
	}
	for what, change := range map[string]func(*debug.BuildInfo){
		"revision":     set("vcs.revision", strings.Repeat("b", 40)),
		"tags":         set("-tags", "trial"),
		"main package": func(info *debug.BuildInfo) { info.Path = "shop/v2" },
		"toolchain":    func(info *debug.BuildInfo) { info.GoVersion = "go1.27.6" },
		"dependency":   func(info *debug.BuildInfo) { info.Deps[0].Version = "v1.0.1" },
	} {
		if got := nameAfter(change); got == base || got == "" {
			t.Errorf("another %s: got %q, want a name other than %q", what, got, base)
		}
	}
	for what, change := range map[string]func(*debug.BuildInfo){
		"modified checkout": set("vcs.modified", "true"),
		"no revision":       set("vcs.revision", ""),
		"local dependency": func(info *debug.BuildInfo) {
			info.Deps[0].Replace = &debug.Module{Path: "../money", Version: "(devel)"}
		},
	} {
		if got := nameAfter(change); got != "" {
			t.Errorf("%s: got %q, although the revision does not determine the source", what, got)
		}
	}
}

func TestBadVersionIsRefused(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"release 2", "v2\r\n", "\xff", strings.Repeat("v", builds.MaxLength+1)} {
		if name, err := nameBuild(version); err == nil {
			t.Errorf("%q: got the name %q, want an error", version, name)
		}
	}
}

func TestAcceptedValues(t *testing.T) {
	t.Setenv(builds.AcceptLoss, "bank:Notes, bank2:Limit,bank:Accounts.Limit\r\n")
	if got, err := accepted(builds.AcceptLoss, "bank"); err != nil || !slices.Equal(got, []string{"Notes", "Accounts.Limit"}) {
		t.Errorf("got %q, %v", got, err)
	}
	t.Setenv(builds.AcceptLoss, "Notes")
	if got, err := accepted(builds.AcceptLoss, "bank"); err == nil {
		t.Errorf("a value without an object: got %q, want an error", got)
	}
}
