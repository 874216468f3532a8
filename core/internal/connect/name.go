package connect

import (
	"net"
	"sync"
)

// Name is what a client is called in histories.  The zero value is ready, and safe for concurrent
// use.
type Name struct {
	once sync.Once
	text string
}

// Of returns "principal@address", or the address alone if there is no principal.  It keeps the text
// of its first call.  A nil address is empty.
func (n *Name) Of(principal string, address net.Addr) string {
	n.once.Do(func() {
		if address != nil {
			n.text = address.String()
		}
		if principal != "" {
			n.text = principal + "@" + n.text
		}
	})
	return n.text
}
