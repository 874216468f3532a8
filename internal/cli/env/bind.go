package env

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
)

// BindError adds the flag that selects the port to a failure to listen.  Other errors are unchanged.
func BindError(err error, flag string) error {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "listen" {
		return err
	}
	where := "the port"
	if op.Addr != nil {
		where = op.Addr.String()
	}
	switch {
	case sockerr.IsAddrInUse(err):
		return Fail(ExitFailed, fmt.Errorf("%s %s is in use", op.Net, where), fmt.Sprintf("stop its user, or choose another %s", flag))
	case sockerr.IsDenied(err):
		return Fail(ExitFailed, fmt.Errorf("%s %s is not allowed for this user", op.Net, where), fmt.Sprintf("choose another %s", flag))
	case sockerr.IsAddrUnavailable(err):
		return Fail(ExitFailed, fmt.Errorf("%s %s is no address of this machine", op.Net, where), "check --host, and use --advertise for addresses of others")
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return Fail(ExitFailed, err, "check --host")
	}
	return err
}

// DataError adds a hint to a file system error.  Other errors are unchanged.
func DataError(err error) error {
	code, hint := Classify(err)
	if _, ok := errors.AsType[*fs.PathError](err); !ok || code != ExitFailed || hint != "" {
		return err
	}
	if errors.Is(err, syscall.ENOSPC) {
		return Fail(ExitFailed, err, "make room for --data-dir")
	}
	if errors.Is(err, fs.ErrPermission) {
		return Fail(ExitFailed, err, "check --data-dir: the node's user must be able to read and write all of it")
	}
	return Fail(ExitFailed, err, "check --data-dir")
}
