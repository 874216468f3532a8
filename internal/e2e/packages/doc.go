// Package packages runs jobs of other people's programs with Pyro4 and Pyro5, unchanged, with a
// node as their name server: see packages_test.go, which `make test-packages` runs.
// `make test-suites` runs the test suites of Pyro5 and Pyro4: see suite_test.go.
package packages
