// Package packages runs jobs of other people's programs with Pyro4 and Pyro5, unchanged, with a
// node as their name server: see packages_test.go, which `make test-packages` runs.
package packages
