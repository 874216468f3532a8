//go:build !linux

package machines

import "errors"

// On needs Linux.
func On(string, func() error) error { return errors.ErrUnsupported }
