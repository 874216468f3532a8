package segments

import (
	"errors"
	"syscall"
	"time"
)

// descriptorTimeout is how long a lack of file descriptors may last before it counts as an error.
const descriptorTimeout = 5 * time.Second

// withDescriptor calls open again while the process or the system is out of file descriptors.  The
// shortage ends as connections close, and must not stop the node as a broken disk does.
func withDescriptor(open func() error) error {
	for deadline := time.Now().Add(descriptorTimeout); ; time.Sleep(20 * time.Millisecond) {
		err := open()
		isFinal := !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE)
		if isFinal || time.Now().After(deadline) {
			return err
		}
	}
}
