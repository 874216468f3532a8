package tcpdial

import (
	"context"
	"errors"
	"net"
	"net/netip"
)

// confirmingDenial runs an operation that resolves a name, and repeats it with a strict resolver if the name
// seems not to exist.
//
// Go's resolver goes on to the next search domain if DNS fails for one, and in the end reports that the bare name
// does not exist.  A strict resolver reports the failure.  It must not be the first to try, or one broken search
// domain would keep the names in all later ones from resolving.  Even a strict resolver goes on after REFUSED, and
// reports only the answer for the bare name.
func confirmingDenial[T any](operation func(*net.Resolver) (T, error)) (T, error) {
	lenient := net.DefaultResolver
	result, err := operation(lenient)
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && lookup.IsNotFound {
		return operation(&net.Resolver{StrictErrors: true, PreferGo: lenient.PreferGo, Dial: lenient.Dial})
	}
	return result, err
}

func lookUp(ctx context.Context, network, host string) ([]netip.Addr, error) {
	return confirmingDenial(func(r *net.Resolver) ([]netip.Addr, error) { return r.LookupNetIP(ctx, network, host) })
}
