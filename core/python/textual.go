package python

import (
	"fmt"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
)

// Some classes of Python's standard library have a canonical text form, but Pyro sends the
// attributes of their objects.  This file rebuilds the text from the attributes.

const fractionClass = "fractions.Fraction"

// convertTextual stores the text form of c in dst.  done is false if the class has no known text
// form, or dst cannot take text.
func convertTextual(dst reflect.Value, c ClassDict, depth int) (done bool, err error) {
	if dst.Kind() != reflect.String && !(dst.CanAddr() && reflect.PointerTo(dst.Type()).Implements(textUnmarshalerType)) {
		return false, nil
	}
	text, ok, err := textOfClass(c)
	if !ok || err != nil {
		return err != nil, err
	}
	return true, convertValue(dst, text, depth)
}

// textOfClass returns Python's str() of a fraction, or of an IP address or network.  ok is false for
// other classes.
func textOfClass(c ClassDict) (text string, ok bool, err error) {
	module, name, _ := strings.Cut(c.Class, ".")
	switch {
	case c.Class == fractionClass:
		n, ok1 := integerOf(c.Attrs["_numerator"])
		d, ok2 := integerOf(c.Attrs["_denominator"])
		if ok1 && ok2 {
			return n.String() + "/" + d.String(), true, nil
		}
	case module != "ipaddress":
		return "", false, nil
	case name == "IPv4Address", name == "IPv6Address":
		if a, ok := ipAddress(c); ok {
			return a.String(), true, nil
		}
	case name == "IPv4Network", name == "IPv6Network":
		start, _ := c.Attrs["network_address"].(ClassDict)
		bits, ok := c.Attrs["_prefixlen"].(int64)
		if a, isAddress := ipAddress(start); ok && isAddress {
			return fmt.Sprintf("%s/%d", a, bits), true, nil
		}
	case name == "IPv4Interface", name == "IPv6Interface":
		// Pyro5 sends an object's __dict__ if it has one, and else its slots.  An interface has
		// both, with the address in a slot, so 10.0.0.1/24 and 10.0.0.2/24 are the same message.
		return "", false, fmt.Errorf("got %s, which Pyro sends without its address: send str(x)", c.Class)
	default:
		return "", false, nil
	}
	return "", false, fmt.Errorf("got %s with other attributes than Python's: send str(x)", c.Class)
}

// ipAddress returns the address that an ipaddress.IPv4Address or IPv6Address stands for.
func ipAddress(c ClassDict) (a netip.Addr, ok bool) {
	n, ok := integerOf(c.Attrs["_ip"])
	size := 16
	if c.Class == "ipaddress.IPv4Address" {
		size = 4
	}
	if !ok || n.Sign() < 0 || n.BitLen() > 8*size {
		return a, false
	}
	a, ok = netip.AddrFromSlice(new(big.Int).Set(n).FillBytes(make([]byte, size)))
	if zone, hasZone := c.Attrs["_scope_id"].(string); hasZone && ok {
		a = a.WithZone(zone)
	}
	return a, ok
}
