// Powercut serves a disk of its own in a directory, and cuts its power:
//
//	powercut DIR
//
// It prints "mounted" when the disk can be used.  For a line "cut SEED PID…" of its standard input
// it kills these processes, which must be all that use the disk, and drops what they have not
// synced, or a random part of that.  Then it prints "mounted" again, and what remains is in DIR.
// It ends with its standard input.
//
// After the line "hang" no sync returns, and after "fill" each write fails for lack of space, until
// the next cut.  It answers both with "injected".
//
// It needs Linux, /dev/fuse, and a namespace in which it is root: `unshare --map-root-user
// --mount`.
package main

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: powercut DIR")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "powercut:", err)
		os.Exit(1)
	}
}

func run(path string) error {
	d := newDisk()
	commands := bufio.NewScanner(os.Stdin)
	for lost := ""; ; {
		if err := mount(d, path); err != nil {
			return fmt.Errorf("mount a file system on %s, which needs /dev/fuse and a namespace in which the program is root: %w", path, err)
		}
		fmt.Println("mounted", lost)
		more := commands.Scan()
		for more && d.inject(commands.Text()) {
			fmt.Println("injected")
			more = commands.Scan()
		}
		if more {
			seed, processes, err := parse(commands.Text())
			if err != nil {
				return err
			}
			d, lost = d.cut(rand.New(rand.NewPCG(seed, 0)), func() {
				for _, pid := range processes {
					syscall.Kill(pid, syscall.SIGKILL) // one may have ended by itself
				}
			})
		}
		if err := syscall.Unmount(path, detach); err != nil {
			return fmt.Errorf("unmount %s: %w", path, err)
		}
		if !more {
			return commands.Err()
		}
	}
}

func parse(line string) (seed uint64, processes []int, err error) {
	fields := strings.Fields(line)
	if len(fields) < 2 || fields[0] != "cut" {
		return 0, nil, fmt.Errorf("got %q, want: hang, fill, or cut SEED PID…", line)
	}
	if _, err := fmt.Sscan(fields[1], &seed); err != nil {
		return 0, nil, fmt.Errorf("%q: %w", line, err)
	}
	for _, f := range fields[2:] {
		var pid int
		if _, err := fmt.Sscan(f, &pid); err != nil || pid <= 1 {
			return 0, nil, fmt.Errorf("%q: bad process id %q", line, f)
		}
		processes = append(processes, pid)
	}
	return seed, processes, nil
}
