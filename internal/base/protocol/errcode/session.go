package errcode

import "errors"

// ErrSessionKept matches the core.TransportError of a call that was not sent, because its server is
// silent but may be only busy.  The proxy has kept the connection, so a retry may find its session.
var ErrSessionKept = errors.New("the server may still have the session")
