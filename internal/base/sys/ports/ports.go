// Package ports reserves loopback ports for servers that start later, or restart, and for addresses
// that must refuse connections.
//
// The ports lie below the default ephemeral ranges of Linux, macOS and Windows, so the system gives
// them to nobody.  Users of this package exclude each other, also across processes, by a lock for each
// port: a UDP socket in a second range, which the system releases when its process ends.
package ports

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"strconv"
	"syscall"
)

// The range of lock ports comes right after this range.  The range that pyro_cluster.testing uses
// comes right before it.
const (
	first = 20000
	count = 6000
)

// Reserve returns a port P such that P, and P+o for each offset o, is free for TCP and UDP on localhost
// and on hosts.  They stay reserved until reservation is closed, whether or not anything listens.
func Reserve(hosts []string, offsets ...int) (port int, reservation io.Closer, err error) {
	offsets = slices.Compact(slices.Sorted(slices.Values(append([]int{0}, offsets...))))
	span := offsets[len(offsets)-1]
	if offsets[0] < 0 || span >= count {
		return 0, nil, fmt.Errorf("port offsets are %v, want 0 to %d", offsets, count-1)
	}
	for range 1000 {
		port = first + rand.IntN(count-span)
		if reservation, err = reserveAt(hosts, port, offsets); err == nil {
			return port, reservation, nil
		}
	}
	return 0, nil, fmt.Errorf("no free ports from %d to %d: %w", first, first+count-1, err)
}

func reserveAt(hosts []string, port int, offsets []int) (io.Closer, error) {
	var held locks
	for _, o := range offsets {
		lock, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port + o + count})
		if err == nil {
			held = append(held, lock)
			err = CheckFree(hosts, port+o)
		}
		if err != nil {
			return nil, errors.Join(err, held.Close())
		}
	}
	return held, nil
}

type locks []io.Closer

func (l locks) Close() (err error) {
	for _, lock := range l {
		err = errors.Join(err, lock.Close())
	}
	return err
}

// CheckFree fails if a TCP or UDP socket has the port on localhost or on one of hosts.
func CheckFree(hosts []string, port int) error {
	// A child that is forked now would keep a probe's socket open until its exec.  On other systems
	// package net may take this lock itself.
	if runtime.GOOS == "linux" {
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	if err := probe("::1", port); err != nil && probe("::1", 0) == nil { // not every machine has ::1
		return err
	}
	for _, host := range append([]string{"127.0.0.1"}, hosts...) {
		if err := probe(host, port); err != nil {
			return err
		}
	}
	return nil
}

func probe(host string, port int) error {
	address := net.JoinHostPort(host, strconv.Itoa(port))
	tcp, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	return udp.Close()
}
