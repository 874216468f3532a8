package errcode

import "errors"

// ErrNoCrash matches a core.TransportError whose broken connection does not show that the request has
// ended its server.  The server is a node or was stopping, or the client could not check that the
// connection was still open.
var ErrNoCrash = errors.New("the request has not ended its server")
