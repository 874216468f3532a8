package replica

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// nameBuild returns the name of the running build, see [Options].Version.
func nameBuild(version string) (string, error) {
	isOdd := func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) }
	if len(version) > builds.MaxLength || !utf8.ValidString(version) || strings.ContainsFunc(version, isOdd) {
		return "", fmt.Errorf("the option Version is %q, want at most %d bytes of printable text without spaces", version, builds.MaxLength)
	}
	if version != "" {
		return version, nil
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		if name, ok := nameOfRevision(info); ok {
			return name, nil
		}
	}
	if sum := executableSum(); sum != nil {
		return fmt.Sprintf("%x", sum[:6]), nil
	}
	return "", errors.New("cannot read the executable to identify this build: set the option Version")
}

// nameOfRevision names a build from a clean checkout, such as 1a2b3c4d5e6f-9f8e7d.  The name is the same for all
// architectures.  It reports false if the revision does not determine the source.
func nameOfRevision(info *debug.BuildInfo) (name string, ok bool) {
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	revision := settings["vcs.revision"]
	if revision == "" || settings["vcs.modified"] != "false" {
		return "", false
	}
	h := sha256.New()
	fmt.Fprintln(h, info.Path, info.GoVersion, settings["-tags"], settings["-ldflags"], settings["GOEXPERIMENT"])
	for _, module := range info.Deps {
		if module.Replace != nil {
			module = module.Replace
		}
		if !strings.HasPrefix(module.Version, "v") { // It is a directory, which may lie outside the checkout.
			return "", false
		}
		fmt.Fprintln(h, module.Path, module.Version)
	}
	return fmt.Sprintf("%.12s-%x", revision, h.Sum(nil)[:3]), true
}

// accepted returns the values that a variable such as [builds.AcceptLoss] has for an object.
func accepted(variable, object string) (values []string, err error) {
	for item := range strings.SplitSeq(textfile.Trim(os.Getenv(variable)), ",") {
		item = strings.TrimSpace(item)
		if item != "" && !strings.Contains(item, ":") {
			return nil, fmt.Errorf("%s has %q, want the name of an object, a colon and what to accept", variable, item)
		}
		if value, ok := strings.CutPrefix(item, object+":"); ok {
			values = append(values, value)
		}
	}
	return values, nil
}
