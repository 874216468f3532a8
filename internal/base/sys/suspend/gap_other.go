//go:build !linux && !darwin

package suspend

import "time"

// clockGap is zero, which is right for Windows, whose monotonic clock counts sleep.
func clockGap() time.Duration { return 0 }
