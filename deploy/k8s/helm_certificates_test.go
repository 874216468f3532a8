//go:build helm

package k8s

import (
	"crypto/x509"
	"net"
	"path"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/pyro-cluster/pyro-cluster/cluster"
)

const production = "--values=chart/values-production.yaml"

// settings returns the flags and the variables of a container.
func settings(c *corev1.Container) map[string]string {
	all := flags(c)
	for _, v := range c.Env {
		all[v.Name] = v.Value
	}
	return all
}

// secretOf returns the Secret that has the file in a flag or variable of a pod's last container.
func secretOf(pod *corev1.PodSpec, setting string) string {
	c := &pod.Containers[len(pod.Containers)-1]
	for _, mount := range c.VolumeMounts {
		for _, v := range pod.Volumes {
			if v.Name == mount.Name && v.Secret != nil && mount.MountPath == path.Dir(settings(c)[setting]) {
				return v.Secret.SecretName
			}
		}
	}
	return ""
}

// certificateIn returns the Certificate that fills a Secret, or nil.
func (m *manifests) certificateIn(secret string) *custom {
	for _, c := range m.customs {
		if c.Kind == "Certificate" && c.Spec.SecretName == secret {
			return c
		}
	}
	return nil
}

// rootOf follows the issuers of a Certificate, and returns the Secret of its root CA, or the name of
// the first issuer that m lacks.
func (m *manifests) rootOf(c *custom) string {
	ref := c.Spec.IssuerRef
	for _, issuer := range m.customs {
		hasKind := issuer.Kind == ref.Kind || issuer.Kind == "Issuer" && ref.Kind == ""
		if !hasKind || issuer.Metadata.Name != ref.Name {
			continue
		}
		if issuer.Spec.CA.SecretName == "" {
			return c.Spec.SecretName
		}
		return m.rootOf(m.certificateIn(issuer.Spec.CA.SecretName))
	}
	return ref.Name
}

func (c *custom) covers(host string) bool {
	return (&x509.Certificate{DNSNames: c.Spec.DNSNames}).VerifyHostname(host) == nil
}

// TestChartsTrustEachOther checks the names and the CAs on which the two charts must agree.
func TestChartsTrustEachOther(t *testing.T) {
	t.Parallel()
	const shared, own = "certManager.clusterIssuer.enabled=true", "certManager.issuerRef.name=corp"
	for _, row := range []struct{ name, nodes, servers, namespace, root string }{
		{"one namespace", "", "", "prod", "broker-ca.prod"},
		{"beside shared nodes", shared, "", "prod", "broker-ca.prod"},
		{"another namespace", shared, "broker.namespace=prod", "shop", "broker-ca.prod"},
		{"own issuer", own, own, "prod", "corp"},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			m := install(t, chart, "broker", production, "--namespace=prod", "--set="+row.nodes, "--set=certManager.clients={shop}")
			servers := installServers(t, "--namespace="+row.namespace, "--set=certManager.enabled=true", "--set="+row.servers)
			raft := m.certificateIn(secretOf(m.pod(), "node-cert"))
			if m.rootOf(raft) != "broker-raft-ca" || !slices.Equal(raft.Spec.URIs, []string{cluster.DefaultNodeURI}) {
				t.Errorf("the Raft port has %+v, want a node's certificate of a CA of its own", raft.Spec)
			}
			holders := map[string]*custom{
				"broker-node": m.certificateIn(secretOf(m.pod(), "tls-cert")),
				"admin":       m.certificateIn(secretOf(m.pod(), "PCLUSTER_TLS_CERT")),
				"prometheus":  m.certificateIn(m.first("PodMonitor").Spec.PodMetricsEndpoints[0].TLSConfig.KeySecret.Name),
				"shop":        m.certificateIn("broker-user-shop"),
				"bank":        servers.certificateIn(secretOf(servers.serverPod(), "PCLUSTER_TLS_CERT")),
			}
			for name, c := range holders {
				if c == nil || c.Spec.CommonName != name || m.rootOf(c) != row.root || len(c.Spec.URIs) > 0 {
					t.Fatalf("%s has %+v, want its name below %s", name, c, row.root)
				}
			}
			given := settings(&servers.serverPod().Containers[0])
			for address := range strings.SplitSeq(given["PCLUSTER_NS"]+",localhost:9090", ",") {
				if host, _, _ := net.SplitHostPort(address); !holders["broker-node"].covers(host) {
					t.Errorf("the nodes' certificate lacks %s", address)
				}
			}
			if host := strings.ReplaceAll(given["PCLUSTER_SERVE_ADVERTISE"], "{ip}", "10-0-0-7"); !holders["bank"].covers(host) {
				t.Errorf("the bank's certificate lacks %q", host)
			}
			if isShared := m.first("ClusterIssuer") != nil; isShared != (row.nodes == shared) {
				t.Errorf("there is a ClusterIssuer: %v", isShared)
			}
		})
	}
}

func TestChartKeepsSecrets(t *testing.T) {
	t.Parallel()
	m := install(t, chart, "broker", production, "--set=tls.secret=raft,clientTLS.secret=serving,clientTLS.adminSecret=ann")
	for setting, want := range map[string]string{"node-cert": "raft", "tls-cert": "serving", "PCLUSTER_TLS_CERT": "ann"} {
		if got := secretOf(m.pod(), setting); got != want {
			t.Errorf("%s is in the Secret %q, want %s", setting, got, want)
		}
	}
	if c := m.first("Certificate"); c != nil {
		t.Errorf("got %+v, want no certificate of a CA that nobody trusts", c)
	}
	m = install(t, chart, "broker", production, "--set=clientTLS.secret=serving,certManager.issuerRef.name=corp")
	if got := secretOf(m.pod(), "PCLUSTER_TLS_CERT"); got != "serving" {
		t.Errorf("commands use the Secret %s, want the identity that they had without cert-manager", got)
	}
}

func TestChartRefusesIgnoredValues(t *testing.T) {
	t.Parallel()
	const enabled = "certManager.enabled=true,"
	checkRefusals(t, chart, "", map[string]string{
		"certManager.clients={shop}":          "certManager.enabled is false",
		enabled + "certManager.clients={A_b}": "does not match pattern",
		enabled + "certManager.issuerRef.name=corp,certManager.clusterIssuer.enabled=true":  "Remove one of them",
		enabled + "clientTLS.mode=required,clientTLS.secret=own,certManager.clients={shop}": "Set certManager.issuerRef",

		"acl.administrator=ann":                "without acl.rules",
		"enabled=false":                        "only in a parent chart",
		"fullnameOverride=pyro":                "Give it another name",
		`podLabels.app\.kubernetes\.io/name=x`: "finds its pods",
	})
}
