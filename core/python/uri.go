package python

import (
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// URI is Pyro's address of an object, a comparable value.  The wire forms are
//
//	PYRO:objectid@host:port   PYRO:objectid@./u:path   PYRONAME:name[@host[:port]]   PYROMETA:tag,tag[@host[:port]]
//
// (Pyro5 docs, "Name Server", "Object URIs").  [ParseURI] reads exactly these; [ParseReference]
// also reads what people type.
type URI struct {
	Protocol string // "PYRO", "PYRONAME" or "PYROMETA"
	Object   string // object id, name, or the tags sorted and joined by commas
	Socket   string // path of a unix socket, or empty
	Host     string // without brackets; empty for a PYRONAME or PYROMETA without a location
	Port     int
}

// DefaultPort is the TCP port of the name server.
const DefaultPort = 9090

// The protocols of a URI.
const (
	ProtocolObject = "PYRO"
	protocolName   = "PYRONAME"
	protocolMeta   = "PYROMETA"
	protocolLocal  = "PYROLOC" // valid only in a Reference
)

// unixPrefix begins the location of a unix socket.
const unixPrefix = "./u:"

// ParseURI parses a URI as Pyro5 does, but rejects forms that Pyro5 accepts only by accident.  A
// port must be a number from 0 to 65535, a host must not be empty, and only a port may follow an
// IPv6 address.  The error is a PyroError with Pyro5's text.
func ParseURI(s string) (URI, error) {
	if object, host, port := splitUsual(s); port > 0 {
		return URI{Protocol: ProtocolObject, Object: object, Host: host, Port: port}, nil
	}
	return parseAny(s)
}

// splitUsual is the fast path of ParseURI, for PYRO:object@host:port in plain ASCII.  Nearly all
// URIs have that form, and a list may hold thousands.  The port is 0 for any other form.
func splitUsual(s string) (object, host string, port int) {
	s, ok := strings.CutPrefix(s, ProtocolObject+":")
	at, colon := strings.IndexByte(s, '@'), len(s)-1
	for unit := 1; colon > 0 && s[colon]-'0' <= 9 && unit <= 10000; colon, unit = colon-1, 10*unit {
		port += int(s[colon]-'0') * unit
	}
	if !ok || at < 1 || colon <= at+1 || s[colon] != ':' || port > math.MaxUint16 || !limits.IsGraphicASCII(s) {
		return "", "", 0
	}
	host = s[at+1 : colon]
	if host[0] == '[' || host[0] == '.' || strings.IndexByte(host, ':') >= 0 {
		return "", "", 0
	}
	return s[:at], host, port
}

// parseAny is ParseURI for all forms.
func parseAny(s string) (URI, error) {
	protocol, object, location, err := splitURI(s)
	if err != nil {
		return URI{}, err
	}
	u := URI{Protocol: protocol, Object: object}
	defaultPort := DefaultPort
	switch protocol {
	case ProtocolObject:
		if location == "" {
			return URI{}, PyroError.New("invalid uri")
		}
		defaultPort = -1
	case protocolMeta:
		u.Object = sortTags(object)
		if u.Object == "" {
			return URI{}, PyroError.New("invalid uri")
		}
	case protocolName:
	default:
		return URI{}, PyroError.New("invalid uri (protocol)")
	}
	if location != "" {
		if err := u.parseLocation(location, defaultPort); err != nil {
			return URI{}, err
		}
	}
	return u, nil
}

// splitURI does what Pyro5's regular expression does:
//
//	(?P<protocol>[Pp][Yy][Rr][Oo][a-zA-Z]*):(?P<object>\S+?)(@(?P<location>.+))?$
//
// The object is the shortest non-empty run without white space that is followed by "@" and a
// location, or by the end of the text.
func splitURI(s string) (protocol, object, location string, err error) {
	protocol, rest, ok := strings.Cut(s, ":")
	switch {
	case ok && protocol == ProtocolObject:
	case ok && len(protocol) >= 4 && strings.EqualFold(protocol[:4], ProtocolObject) && !strings.ContainsFunc(protocol, notLetter):
		protocol = strings.ToUpper(protocol)
	default:
		return "", "", "", PyroError.New("invalid uri")
	}
	if strings.ContainsRune(rest, '\n') {
		return "", "", "", PyroError.New("invalid uri")
	}
	for i, r := range rest {
		if r == '@' && i > 0 && i+1 < len(rest) {
			return protocol, rest[:i], rest[i+1:], nil
		}
		if unicode.IsSpace(r) {
			return "", "", "", PyroError.New("invalid uri")
		}
	}
	if rest == "" {
		return "", "", "", PyroError.New("invalid uri")
	}
	return protocol, rest, "", nil
}

func notLetter(r rune) bool { return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') }

// sortTags puts the comma-separated tags into the order and form of [URI.Object].
func sortTags(s string) string {
	var tags []string
	for tag := range strings.SplitSeq(s, ",") {
		tag = strings.TrimSpace(tag)
		if tag != "" {
			tags = append(tags, tag)
		}
	}
	slices.Sort(tags)
	return strings.Join(slices.Compact(tags), ",")
}

// parseLocation sets Socket, or Host and Port.  A negative defaultPort makes the port mandatory.
func (u *URI) parseLocation(s string, defaultPort int) error {
	if path, ok := strings.CutPrefix(s, unixPrefix); ok {
		if path == "" || strings.ContainsRune(path, ':') {
			return PyroError.New("invalid uri (location)")
		}
		u.Socket = path
		return nil
	}
	host, port, err := splitHost(s)
	if err != nil {
		return err
	}
	if port == "" {
		if defaultPort < 0 {
			return PyroError.New("invalid port in uri, port=None")
		}
		u.Host, u.Port = host, defaultPort
		return nil
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return PyroError.New("invalid port in uri, port=%s", port)
	}
	u.Host, u.Port = host, int(n)
	return nil
}

// splitHost splits "host", "host:port", "[v6]" and "[v6]:port".
func splitHost(s string) (host, port string, err error) {
	if !strings.HasPrefix(s, "[") {
		host, port, _ = strings.Cut(s, ":")
		if host == "" {
			return "", "", PyroError.New("invalid uri (location)")
		}
		return host, port, nil
	}
	if strings.HasPrefix(s, "[[") {
		return "", "", PyroError.New("invalid ipv6 address: enclosed in too many brackets")
	}
	host, rest, _ := strings.Cut(s[1:], "]")
	port, hasPort := strings.CutPrefix(rest, ":")
	addr, err := netip.ParseAddr(host)
	if err != nil || !addr.Is6() || addr.Zone() != "" || (rest != "" && !hasPort) {
		return "", "", PyroError.New("invalid ipv6 address: the part between brackets must be a numeric ipv6 address")
	}
	return host, port, nil
}

// String returns the URI as Pyro5 prints it; [ParseURI] reads it back.
func (u URI) String() string {
	if u == (URI{}) {
		return ""
	}
	if u.Socket == "" && u.Host != "" && strings.IndexByte(u.Host, ':') < 0 { // fast path with one allocation
		var digits [8]byte
		return u.Protocol + ":" + u.Object + "@" + u.Host + ":" + string(strconv.AppendInt(digits[:0], int64(u.Port), 10))
	}
	s := u.Protocol + ":" + u.Object
	if location := u.Location(); location != "" {
		s += "@" + location
	}
	return s
}

// Location is the part behind the "@".
func (u URI) Location() string {
	switch {
	case u.Socket != "":
		return unixPrefix + u.Socket
	case u.Host != "":
		return net.JoinHostPort(u.Host, strconv.Itoa(u.Port))
	}
	return ""
}

// Address returns what net.Dial takes: "tcp" and host:port, or "unix" and the path.
func (u URI) Address() (network, address string) {
	if u.Socket == "" {
		return "tcp", net.JoinHostPort(u.Host, strconv.Itoa(u.Port))
	}
	if name, ok := strings.CutPrefix(u.Socket, "\x00"); ok {
		return "unix", "@" + name // an abstract socket, as package net writes it
	}
	return "unix", u.Socket
}

// Reference is an object's address as people write it: like a URI, but with any number of
// locations.
//
//	PYRO:bank@h1:9090,h2:9090        an object group, without a name server
//	PYRONAME:bank@n1:9090,n2:9090    a name or a group, and the nodes to ask
//	PYROLOC:bank@host:port           the same as PYRO: what the daemon knows by that name
//	PYRO://host:port/guid   PYRONAME://[ns[:port]/]name   PYROLOC://host:port/name    the forms of the Pyro article
type Reference struct {
	Protocol  string
	Object    string
	Locations []string // host:port or ./u:path each; empty if none was given
}

// ParseReference parses every form that ParseURI accepts, and the forms listed at [Reference]. "//"
// after the protocol always selects the syntax of the Pyro article.  PYROLOC becomes PYRO, with the
// name as the object id.  Duplicate locations are dropped, as is white space around the text and
// around each location.
func ParseReference(s string) (Reference, error) {
	s = strings.TrimSpace(s)
	r, err := parseReference(s)
	if err != nil {
		return Reference{}, err
	}
	// The article's syntax allows object ids that the short form cannot express ("PYRO://h:1/a b").
	// They are rejected, because the reference would not survive a round trip through String.
	if again, err := parseReference(r.String()); err != nil || !again.equal(r) {
		return Reference{}, PyroError.New("invalid uri (object %q)", r.Object)
	}
	return r, nil
}

func (r Reference) equal(o Reference) bool {
	return r.Protocol == o.Protocol && r.Object == o.Object && slices.Equal(r.Locations, o.Locations)
}

func parseReference(s string) (Reference, error) {
	protocol, rest, ok := strings.Cut(s, ":")
	if article, isArticle := strings.CutPrefix(rest, "//"); ok && isArticle {
		return parseArticleForm(strings.ToUpper(protocol), article)
	}
	protocol, object, locations, err := splitURI(s)
	if err != nil {
		return Reference{}, err
	}
	return newReference(protocol, object, locations)
}

// parseArticleForm parses what follows "PROTOCOL://".
func parseArticleForm(protocol, s string) (Reference, error) {
	location, object, ok := strings.Cut(s, "/")
	if protocol == protocolName && !ok {
		location, object = "", s
	}
	if object == "" {
		return Reference{}, PyroError.New("invalid uri")
	}
	return newReference(protocol, object, location)
}

// newReference checks the parts and completes the locations with the default port.
func newReference(protocol, object, locations string) (Reference, error) {
	if protocol == protocolLocal {
		protocol = ProtocolObject
	}
	r := Reference{Protocol: protocol, Object: object}
	defaultPort := DefaultPort
	switch protocol {
	case ProtocolObject:
		defaultPort = -1
	case protocolMeta:
		r.Object = sortTags(object)
	case protocolName:
	default:
		return Reference{}, PyroError.New("invalid uri (protocol)")
	}
	if r.Object == "" || (protocol == ProtocolObject && locations == "") {
		return Reference{}, PyroError.New("invalid uri")
	}
	if locations == "" {
		return r, nil
	}
	for location := range strings.SplitSeq(locations, ",") {
		var u URI
		if err := u.parseLocation(strings.TrimSpace(location), defaultPort); err != nil {
			return Reference{}, err
		}
		location = u.Location()
		if !slices.Contains(r.Locations, location) {
			r.Locations = append(r.Locations, location)
		}
	}
	return r, nil
}

// URIs returns one URI per location, or a single URI if there is no location.  An invalid location
// becomes the host of its URI, so that the connect reports the error.
func (r Reference) URIs() []URI {
	if len(r.Locations) == 0 {
		return []URI{{Protocol: r.Protocol, Object: r.Object}}
	}
	uris := make([]URI, 0, len(r.Locations))
	for _, location := range r.Locations {
		u := URI{Protocol: r.Protocol, Object: r.Object}
		if err := u.parseLocation(location, DefaultPort); err != nil {
			u.Host = location
		}
		uris = append(uris, u)
	}
	return uris
}

// String returns the short form: "PYRO:bank@h1:9090,h2:9090".
func (r Reference) String() string {
	s := r.Protocol + ":" + r.Object
	if len(r.Locations) > 0 {
		s += "@" + strings.Join(r.Locations, ",")
	}
	return s
}
