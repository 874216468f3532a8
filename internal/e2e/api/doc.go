// Package api checks that programs written against a release keep working.  "make api" runs its
// tests, which have the build tag api.
//
// The Go library is compared with each release by apidiff, and the examples of each release are
// compiled against it.  Each release's client commands run against today's node.  All of these need
// the history of git.  python/tests/releases does the same for the Python package.
//
// Everything else that programs use is a line in an inventory: commands, flags, environment
// variables, HTTP routes, Pyro methods, JSON keys, metrics and exit codes.  testdata has the lists:
//
//	COMMIT.txt  what that release added; lines are never removed
//	next.txt    what is not released yet; "make api-update" rewrites it
//	except.txt  what a release had and could not be kept; docs/upgrading.md has the remedies
//
// "make pin-release" writes the list of a new release.
package api
