package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"
)

//go:embed charts/peer.py
var peerSource string

// askPeer runs charts/peer.py in the callers' pod.
func (s *testRun) askPeer(ctx context.Context, what, address string) (string, error) {
	return s.kube.feed(ctx, strings.NewReader(peerSource), "exec", "--stdin", s.callers, "--", "python", "-", what, address)
}

func (s *testRun) nodeHost(i int) string {
	return fmt.Sprintf("broker-%d.broker-nodes.%s.svc", i, s.kube.namespace)
}

// checkAccess checks that those who belong are served, and that the others are not.
func (s *testRun) checkAccess(ctx context.Context) (string, error) {
	if _, err := s.kube.run(ctx, "exec", "broker-0", "--", program, "backup", "save", "-"); err != nil {
		return "", err
	}
	return "", errors.Join(s.checkScrape(ctx), s.checkDenied(ctx, "bank"), s.checkDenied(ctx, goBank), s.checkStranger(ctx))
}

// checkScrape waits, since DNS caches may not know the names of new nodes yet.
func (s *testRun) checkScrape(ctx context.Context) error {
	return waitFor(ctx, s.opts.limit, "the scrape", func(ctx context.Context) (string, error) {
		for i := range s.nodes.Spec.Replicas {
			metrics, err := s.askPeer(ctx, "metrics", s.nodeHost(i)+":9093")
			if err != nil || strings.Contains(metrics, `object="bank"`) {
				return "", err
			}
		}
		return "no node shows Prometheus the name of the bank", nil
	})
}

// checkDenied makes a deposit as Prometheus, which may find an object, but not call it.
func (s *testRun) checkDenied(ctx context.Context, name string) error {
	_, err := s.kube.run(ctx, "exec", s.callers, "--", "pyro-cluster", "call", "PYRONAME:"+name, "deposit", "joe", "1",
		"--tls-cert=/prometheus/tls.crt", "--tls-key=/prometheus/tls.key")
	return refusedWith(err, "prometheus may not call", "a deposit of Prometheus at "+name)
}

// checkStranger calls the nodes and the banks from a pod that has only the public certificate of the CA.
func (s *testRun) checkStranger(ctx context.Context) error {
	err := s.installServers(ctx, s.kube, "stranger", "--values="+chartValues+"stranger.yaml", "--set=certManager.enabled=false")
	if err != nil {
		return err
	}
	uris, err := s.bankURIs(ctx)
	if err != nil {
		return err
	}
	type attempt struct{ uri, ca, reason string }
	attempts := []attempt{{"PYRONAME:bank", "", "requires TLS"}}
	for _, uri := range append(uris, "PYRONAME:bank") {
		attempts = append(attempts, attempt{uri, "/ca/ca.crt", "certificate required"})
	}
	for _, try := range attempts {
		_, err := s.kube.run(ctx, "exec", "deployment/stranger", "--", "pyro-cluster", "call", try.uri, "deposit", "bank-0", "1", "--tls-ca="+try.ca)
		if err := refusedWith(err, try.reason, "a stranger's deposit at "+try.uri); err != nil {
			return err
		}
	}
	return s.kube.helm(ctx, "uninstall", "stranger")
}

// renewal is the change by which "cmctl renew" has a Certificate issued again.
const renewal = `[{"op": "add", "path": "/status/conditions/-", "value": {"type": "Issuing", "status": "True", "reason": "ManuallyTriggered"}}]`

// renewCertificates waits until all banks and nodes present new certificates.  The banks must not
// restart for that, since they would listen at other ports.
func (s *testRun) renewCertificates(ctx context.Context) (string, error) {
	addresses, err := s.tlsAddresses(ctx)
	if err != nil {
		return "", err
	}
	old := map[string]string{}
	for _, address := range addresses {
		if old[address], err = s.askPeer(ctx, "certificate", address); err != nil {
			return "", err
		}
	}
	for _, name := range []string{"bank", goBank, "shop", "broker-serving-cert", "broker-raft-cert"} {
		if _, err := s.kube.run(ctx, "patch", "certificate", name, "--subresource=status", "--type=json", "--patch="+renewal); err != nil {
			return "", err
		}
	}
	for _, address := range addresses {
		err := waitFor(ctx, s.opts.limit, address, func(ctx context.Context) (string, error) {
			now, err := s.askPeer(ctx, "certificate", address)
			if now == old[address] {
				return "it has its old certificate", nil
			}
			return "", err
		})
		if err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("at %d servers and nodes", len(addresses)), nil
}

// tryOtherIdentities checks that certificates which the others would refuse reach no running pod.
func (s *testRun) tryOtherIdentities(ctx context.Context) (string, error) {
	err := s.upgrade(ctx, s.kube, "broker", nodesChart, "--set=certManager.issuerRef.name=other")
	if err := refusedWith(err, "replacesIssuer=broker-clients", "an upgrade to another issuer"); err != nil {
		return "", err
	}
	// With the default minReadySeconds, even a good upgrade would miss this timeout.
	err = s.upgrade(ctx, s.kube, "bank", serversChart, "--set=certManager.commonName=bnak,minReadySeconds=0", "--timeout=15s")
	if err := refusedWith(err, "UPGRADE FAILED", "an upgrade to a name without a rule"); err != nil {
		return "", err
	}
	if err := s.upgrade(ctx, s.kube, "bank", serversChart, "--set=certManager.commonName=bank"); err != nil {
		return "", err
	}
	return "", s.ready(ctx)
}

// tlsAddresses returns where the banks and the nodes take calls.
func (s *testRun) tlsAddresses(ctx context.Context) ([]string, error) {
	uris, err := s.bankURIs(ctx)
	if err != nil {
		return nil, err
	}
	var addresses []string
	for _, uri := range uris {
		_, address, _ := strings.Cut(uri, "@")
		addresses = append(addresses, address)
	}
	for i := range s.nodes.Spec.Replicas {
		addresses = append(addresses, s.nodeHost(i)+":9090")
	}
	return addresses, nil
}

// bankURIs returns those of all servers of the banks.
func (s *testRun) bankURIs(ctx context.Context) (uris []string, err error) {
	for _, bank := range s.banks {
		members, err := s.members(ctx, bank)
		if err != nil {
			return nil, err
		}
		if len(members) != bank.Spec.Replicas {
			return nil, fmt.Errorf("%s has the members %+v, want %d", bank.ref(), members, bank.Spec.Replicas)
		}
		for _, m := range members {
			uris = append(uris, m.URI)
		}
	}
	return uris, nil
}
