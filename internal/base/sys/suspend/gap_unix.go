//go:build linux || darwin

package suspend

import (
	"time"

	"golang.org/x/sys/unix"
)

// clockGap returns how far the clock that counts sleep is ahead of the one that does not.
func clockGap() time.Duration {
	var withSleep, withoutSleep unix.Timespec
	if unix.ClockGettime(clockWithSleep, &withSleep) != nil || unix.ClockGettime(clockWithoutSleep, &withoutSleep) != nil {
		return 0
	}
	return time.Duration(withSleep.Nano() - withoutSleep.Nano())
}
