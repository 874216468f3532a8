package naming

import (
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// advertiseFromEnv sets Daemon.Advertise from its variable, unless the program has set it.
func (o *ServeOptions) advertiseFromEnv() error {
	value := textfile.Trim(os.Getenv(serveenv.Advertise))
	if value == "" || o.Daemon.Advertise != "" {
		return nil
	}
	podIP := os.Getenv(serveenv.PodIP)
	if o.Address == "" && podIP != "" {
		o.Address = net.JoinHostPort(podIP, "0") // Other pods could not reach the default, localhost.
	}
	ownIP, _, _ := net.SplitHostPort(o.Address) // Listening reports a bad address.
	if isWildcard(ownIP) {
		ownIP = podIP
	}
	advertise, err := serveenv.ExpandIP(value, ownIP)
	if err != nil {
		return fmt.Errorf("%s is %q: %w: set %s, or ServeOptions.Address", serveenv.Advertise, value, err, serveenv.PodIP)
	}
	if !canAdvertise(advertise) {
		return fmt.Errorf("%s is %q: want the host or host:port at which others reach this server", serveenv.Advertise, value)
	}
	o.Daemon.Advertise = advertise
	return nil
}

func isWildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// canAdvertise reports whether address is a host or host:port that others could dial.
func canAdvertise(address string) bool {
	if net.ParseIP(address) != nil {
		return !isWildcard(address)
	}
	parsed, err := url.Parse("//" + address)
	if err != nil || strings.ContainsAny(address, "/@?#") || isWildcard(parsed.Hostname()) {
		return false
	}
	_, err = strconv.ParseUint(parsed.Port(), 10, 16)
	return err == nil || parsed.Port() == ""
}

// warnOfEnv warns of unknown variables.
func (o *ServeOptions) warnOfEnv() {
	for _, name := range serveenv.Unknown() {
		o.logger().Warn("a variable sets nothing", slog.String("variable", name), slog.Any("known", serveenv.Names()))
	}
}
