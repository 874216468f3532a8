// Package serveenv has the environment variables with which a deployment configures users' servers.
package serveenv

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// The variables.  The Python package reads all of them.
const (
	ACL        = "PCLUSTER_SERVE_ACL"
	Advertise  = "PCLUSTER_SERVE_ADVERTISE"
	ClientCert = "PCLUSTER_SERVE_CLIENT_CERT"
	HTTPPort   = "PCLUSTER_SERVE_HTTP_PORT"

	// PodIP is the address of the pod, which its manifest takes from status.podIP.
	PodIP = "POD_IP"
)

const (
	prefix      = "PCLUSTER_SERVE_"
	placeholder = "{ip}"
)

// Names returns the variables that begin with PCLUSTER_SERVE_.
func Names() []string { return []string{ACL, Advertise, ClientCert, HTTPPort} }

// Unknown returns the variables of this process that look like those of [Names], and are none of them.
func Unknown() (names []string) {
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(name, prefix) && !slices.Contains(Names(), name) {
			names = append(names, name)
		}
	}
	return names
}

// ExpandIP replaces {ip} in a host name as the DNS of Kubernetes names pods: 10.0.0.7 becomes 10-0-0-7.
func ExpandIP(host, ip string) (string, error) {
	if !strings.Contains(host, placeholder) {
		return host, nil
	}
	if _, err := netip.ParseAddr(ip); err != nil {
		return "", fmt.Errorf("%s needs an IP address, but the server's is %q", placeholder, ip)
	}
	dashed := strings.NewReplacer(".", "-", ":", "-").Replace(ip)
	return strings.ReplaceAll(host, placeholder, dashed), nil
}
