package wire

import (
	"unsafe"

	"golang.org/x/sys/windows"
)

var wsaPoll = windows.NewLazySystemDLL("ws2_32.dll").NewProc("WSAPoll")

// pollFD is Winsock's WSAPOLLFD.
type pollFD struct {
	fd     uintptr
	events int16
	_      int16 // revents
}

// pollRead is POLLRDNORM.  WSAPoll reports a close or a reset without being asked for it.
const pollRead = 0x100

// isQuiet polls the socket.  A peek would wait, because Go's sockets are in blocking mode on Windows.
func isQuiet(fd uintptr) bool {
	const count, timeout = 1, 0
	request := pollFD{fd: fd, events: pollRead}
	ready, _, _ := wsaPoll.Call(uintptr(unsafe.Pointer(&request)), count, timeout)
	return int32(ready) == 0
}
