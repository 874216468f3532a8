// Command slowsync runs a command as if its disk were a network volume: each fsync and fdatasync of
// the command and of its descendants takes longer.  Concurrent syncs wait side by side.
//
//	slowsync 2ms COMMAND [ARGUMENT…]
//
// It uses seccomp_unotify(2), and needs Linux 5.19.  strace can delay syncs too, but it also stops a
// process at each signal, which is unfair to PostgreSQL, whose processes wake each other that way.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

func main() { measure.Main(run) }

func run(ctx context.Context, args []string) error {
	if len(args) < 2 {
		return errors.New("usage: slowsync DELAY COMMAND [ARGUMENT…]")
	}
	delay, err := time.ParseDuration(args[0])
	if err != nil || delay <= 0 {
		return fmt.Errorf("the delay is %q, want a duration such as 2ms", args[0])
	}

	// The filter applies to this thread, and to the processes that it starts.
	runtime.LockOSThread()
	listener, err := interceptSyncs()
	if err != nil {
		return fmt.Errorf("install a seccomp filter, which needs Linux 5.19: %w", err)
	}
	go delaySyncs(listener, delay)

	cmd := exec.CommandContext(ctx, args[1], args[2:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd.Run()
}

// interceptSyncs makes each sync wait for a response on the file descriptor that it returns.
func interceptSyncs() (listener uintptr, err error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // This loads the number of the system call.
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	// Without the second flag, a signal would restart the sync, and so its delay.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return listener, nil
}

// notification is the kernel's struct seccomp_notif.
type notification struct {
	id uint64
	_  [72]byte
}

// response is the kernel's struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     [12]byte
	flags uint32
}

func delaySyncs(listener uintptr, delay time.Duration) {
	// Each waiting sync blocks a thread, and must not keep the next one from being received.
	runtime.GOMAXPROCS(32)
	for {
		var sync notification
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&sync)))
		switch errno {
		case 0:
			go resume(listener, sync.id, delay)
		case unix.EINTR, unix.ENOENT: // A signal has interrupted this thread, or the one that syncs.
		default:
			log.Fatal("slowsync: wait for a sync: ", errno)
		}
	}
}

// resume lets a sync go on after the delay.
func resume(listener uintptr, id uint64, delay time.Duration) {
	// time.Sleep may take a millisecond too long.
	left := unix.NsecToTimespec(delay.Nanoseconds())
	for unix.Nanosleep(&left, &left) == unix.EINTR {
	}
	r := response{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	for {
		// Any other error means that the process was killed meanwhile.
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&r)))
		if errno != unix.EINTR {
			return
		}
	}
}
