// Package version turns the product's version, or what "git describe --tags --always --dirty" prints,
// into versions for packages and charts, which have rules of their own.
package version

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// Version is a version of the source.
type Version struct {
	release string // 1.2.3; empty if there is no tag yet
	pre     string // rc.1
	since   string // commits since the tag
	commit  string
	isDirty bool // files differ from the commit
}

var (
	// A tag, the number of commits since, the commit, and whether files were changed.
	described  = regexp.MustCompile(`^v?(\d+\.\d+\.\d+)(?:-([0-9A-Za-z.]+))??(?:-(\d+)-g([0-9a-f]+))?(-dirty)?$`)
	developing = regexp.MustCompile(`^(\d+\.\d+\.\d+)\.(dev\d+)$`) // PEP 440
	commitOnly = regexp.MustCompile(`^([0-9a-f]{7,40})(-dirty)?$`)
)

// Parse reads a version, or what git describe prints.  "devel" stands for source without its history.
func Parse(text string) (Version, error) {
	if text == "devel" {
		return Version{}, nil
	}
	if m := developing.FindStringSubmatch(text); m != nil {
		return Version{release: m[1], pre: m[2]}, nil
	}
	if m := commitOnly.FindStringSubmatch(text); m != nil {
		return Version{commit: m[1], isDirty: m[2] != ""}, nil
	}
	m := described.FindStringSubmatch(text)
	if m == nil {
		return Version{}, fmt.Errorf("%q is no version: give one such as v1.2.3, v1.2.3-rc.1, or what git describe prints", text)
	}
	return Version{release: m[1], pre: m[2], since: m[3], commit: m[4], isDirty: m[5] != ""}, nil
}

// Package returns a version that dpkg and rpm sort as people do: a release candidate before the
// release, and later commits after it.  A commit without a tag before it sorts by its time, and
// before all releases.
//
//	1.2.3.dev0        1.2.3~dev0+20260102150405
//	v1.2.3-rc.1       1.2.3~rc.1
//	v1.2.3            1.2.3
//	v1.2.3-5-gabcdef0 1.2.3+5.abcdef0
func (v Version) Package(committed time.Time) string {
	text := v.release
	if v.release == "" {
		text = "0~" + committed.UTC().Format("20060102150405")
		if v.commit != "" {
			text += "." + v.commit
		}
		return text + v.changed()
	}
	if v.pre != "" {
		text += "~" + v.pre
	}
	if strings.HasPrefix(v.pre, "dev") { // many commits have this version, and a package must upgrade the earlier ones
		text += "+" + committed.UTC().Format("20060102150405")
	}
	return text + v.build()
}

// Chart returns a version by the rules of semver.org, which Helm asks for.
func (v Version) Chart() string {
	text := cmp.Or(v.release, "0.0.0")
	if v.pre != "" {
		text += "-" + v.pre
	}
	if v.release == "" && v.commit != "" {
		return text + "+0." + v.commit + v.changed()
	}
	return text + v.build()
}

// build returns the suffix for changes since the tag, or "".
func (v Version) build() string {
	switch {
	case v.since != "":
		return "+" + v.since + "." + v.commit + v.changed()
	case v.isDirty:
		return "+0" + v.changed() // sorts before the next commit
	}
	return ""
}

func (v Version) changed() string {
	if v.isDirty {
		return ".dirty"
	}
	return ""
}
