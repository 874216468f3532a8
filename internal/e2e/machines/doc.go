// Package machines makes machines with addresses and /etc/hosts of their own, on one network that
// can lose what they send to each other.  They are network namespaces of Linux, so the program
// needs iproute2 and a namespace in which it is root:
//
//	unshare --map-root-user --mount --net go test …
//
// Its tests are about what happens between machines: `make test-machines`.
package machines
