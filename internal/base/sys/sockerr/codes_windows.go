package sockerr

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// nativeCodes has what Windows returns in place of each POSIX code.  An overlapped operation may
// end with a general ERROR_ code instead of Winsock's own.
var nativeCodes = map[syscall.Errno][]syscall.Errno{
	syscall.EACCES:        {windows.WSAEACCES},
	syscall.EADDRINUSE:    {windows.WSAEADDRINUSE},
	syscall.EADDRNOTAVAIL: {windows.WSAEADDRNOTAVAIL},
	syscall.EAFNOSUPPORT:  {windows.WSAEAFNOSUPPORT},
	syscall.ECONNABORTED:  {windows.WSAECONNABORTED, windows.ERROR_CONNECTION_ABORTED},
	syscall.ECONNREFUSED:  {windows.WSAECONNREFUSED, windows.ERROR_CONNECTION_REFUSED},
	// Windows calls a connection aborted if the reset answers data that was sent after the peer's close.
	syscall.ECONNRESET:   {windows.WSAECONNRESET, windows.WSAECONNABORTED, windows.ERROR_NETNAME_DELETED},
	syscall.EHOSTUNREACH: {windows.WSAEHOSTUNREACH, windows.ERROR_HOST_UNREACHABLE},
	syscall.EMFILE:       {windows.WSAEMFILE},
	syscall.ENETUNREACH:  {windows.WSAENETUNREACH, windows.ERROR_NETWORK_UNREACHABLE},
	syscall.ENOBUFS:      {windows.WSAENOBUFS},
	syscall.ENOMEM:       {windows.ERROR_NOT_ENOUGH_MEMORY},
	syscall.EPIPE:        {windows.WSAESHUTDOWN},
	syscall.ETIMEDOUT:    {windows.WSAETIMEDOUT, windows.ERROR_SEM_TIMEOUT},
}
