package machines

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// On calls f so that the sockets that f opens in its own goroutine belong to a machine.
func On(machine string, f func() error) error {
	there, err := os.Open("/run/netns/" + machine)
	if err != nil {
		return err
	}
	defer there.Close()
	runtime.LockOSThread()
	here, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer here.Close()
	if err := unix.Setns(int(there.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter %s: %w", machine, err)
	}
	err = f()
	// The thread must not end: the kernel would kill the processes that it has started, see
	// proctree.NoOrphan.
	if back := unix.Setns(int(here.Fd()), unix.CLONE_NEWNET); back != nil {
		return errors.Join(err, fmt.Errorf("leave %s: %w", machine, back))
	}
	runtime.UnlockOSThread()
	return err
}
