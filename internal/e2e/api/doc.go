// Package api finds what breaks a Go program or a script that was written against the last release.
// "make api" runs its tests, which have the build tag api and need the history of git.
//
// The supported packages are compared with the release's by apidiff, and its examples are compiled
// against them.  Its client commands run against today's node.  python/tests/releases does the same
// for the Python package.
//
// Each test has a file in the folder breaks, which lists the breaks that are intended.  A test fails
// for a break that is not listed, and for a line that matches no break.  "make pin-release" empties
// the lists.
package api
