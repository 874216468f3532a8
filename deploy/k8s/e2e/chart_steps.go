package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// chartSteps are the steps with both charts, under mTLS and an ACL.
func (s *testRun) chartSteps() []step {
	return []step{
		{part: withCharts, key: "chart-access", name: "serve Prometheus and commands, refuse strangers", planned: true, run: s.checkAccess},
		{part: withCharts, key: "chart-update", name: "upgrade the bank to a new version", planned: true, run: s.upgradeBank},
		{part: withCharts, key: "chart-update-go", name: "roll the bank in Go", planned: true, run: s.updateGoBank},
		{part: withCharts, key: "chart-renew", name: "renew the certificates", planned: true, run: s.renewCertificates},
		{part: withCharts, key: "chart-drain", name: "drain the machine of each bank's primary", planned: true, run: s.drainPrimaries},
		{part: withCharts, key: "chart-typo", name: "try an ACL with a typo", planned: true, run: s.tryTypo},
		{part: withCharts, key: "chart-identity", name: "try another issuer, and a misspelt name for the bank", planned: true, run: s.tryOtherIdentities},
		{part: withCharts, key: "chart-namespace", name: "run a group and stock servers in another namespace", planned: true, run: s.serveElsewhere},
		{part: withCharts, key: "chart-released", name: "upgrade other nodes from the last release", planned: true, run: s.upgradeReleased},
	}
}

func (s *testRun) upgradeBank(ctx context.Context) (string, error) {
	if err := s.upgrade(ctx, s.kube, "bank", serversChart, pythonCommand(version2Source)); err != nil {
		return "", err
	}
	if err := s.ready(ctx); err != nil {
		return "", err
	}
	return "", s.checkVersion2(ctx)
}

func (s *testRun) updateGoBank(ctx context.Context) (string, error) {
	return s.update(ctx, s.banks[1])
}

// tryTypo checks that invalid rules do not reach the StatefulSet.
func (s *testRun) tryTypo(ctx context.Context) (string, error) {
	const typo = "call:bank.deposit()"
	rules := fmt.Sprintf(`[{"who": "admin", "may": ["all", %q]}]`, typo)
	err := s.upgrade(ctx, s.kube, "broker", nodesChart, "--set-json=acl.rules="+rules)
	if err := refusedWith(err, "pre-upgrade", "an upgrade with a typo"); err != nil {
		return "", err
	}
	nodes, err := s.kube.run(ctx, "get", s.nodes.ref(), "--output=json")
	if strings.Contains(nodes, typo) {
		return "", errors.New("the nodes have got the typo")
	}
	return "", err
}

// serveElsewhere opens the running cluster to other namespaces, and runs the other kinds of server there.
func (s *testRun) serveElsewhere(ctx context.Context) (string, error) {
	if err := s.shareCA(ctx); err != nil {
		return "", err
	}
	other, err := s.restrictedNamespace(ctx, "other")
	if err != nil {
		return "", err
	}
	for name, image := range map[string]string{"group": "readme-bank:1", "stock": "stock-bank:1"} {
		err := s.installServers(ctx, other, name, "--values="+chartValues+name+".yaml", "--set=broker.namespace="+s.kube.namespace,
			"--set=image="+s.opts.bankRegistry+"/"+image, "--set=sidecar.image="+s.nodeImage())
		if err != nil {
			return "", err
		}
		if err := s.onNode(ctx, new(any), "call", "PYRONAME:"+name, "deposit", "joe", "1"); err != nil {
			return "", err
		}
		if err := s.checkDenied(ctx, name); err != nil {
			return "", err
		}
	}
	return "", nil
}

// shareCA switches the ClusterIssuer on.  The chart must first refuse that, since the CA has to move.
func (s *testRun) shareCA(ctx context.Context) error {
	const share = "--set=certManager.clusterIssuer.enabled=true"
	if err := refusedWith(s.upgrade(ctx, s.kube, "broker", nodesChart, share), "copy the CA", "an upgrade that replaces the CA"); err != nil {
		return err
	}
	name := "broker-ca." + s.kube.namespace
	secret, err := s.kube.run(ctx, "get", "secret", name, "--output=yaml")
	if err != nil {
		return err
	}
	manager := kubectl{s.kube.path, "cert-manager"}
	secret = strings.Replace(secret, "\n  namespace: "+s.kube.namespace, "", 1)
	if _, err := manager.feed(ctx, strings.NewReader(secret), "create", "--filename=-"); err != nil {
		return err
	}
	if !s.opts.keep {
		s.onUndo("removing the shared CA", func(ctx context.Context) error {
			_, err := manager.run(ctx, "delete", "--ignore-not-found", "clusterissuer/broker-clients."+s.kube.namespace,
				"certificate/"+name, "issuer/"+name+"-self-signed", "secret/"+name)
			return err
		})
	}
	return s.upgrade(ctx, s.kube, "broker", nodesChart, share)
}

// released is where scripts/released-chart.sh has put the last release.
const released = "bin/released/"

// upgradeReleased installs the last release with an ACL, and upgrades it with the values that it had.
func (s *testRun) upgradeReleased(ctx context.Context) (string, error) {
	if err := s.loadImages(ctx, released+"image.tar"); err != nil {
		return "", err
	}
	k, err := s.restrictedNamespace(ctx, "released")
	if err != nil {
		return "", err
	}
	err = k.helm(ctx, "install", "broker", released+"chart", "--set=image="+s.opts.releasedImage,
		`--set-json=acl.rules=[{"who": "local", "may": ["lookup", "register:kept"]}]`, "--wait", "--timeout="+s.opts.limit.String())
	if err != nil {
		return "", err
	}
	ns := func(args ...string) error {
		_, err := k.run(ctx, append([]string{"exec", "broker-0", "--", program, "ns"}, args...)...)
		return err
	}
	if err := ns("register", "kept", "PYRO:kept@localhost:1"); err != nil {
		return "", err
	}
	if err := s.upgrade(ctx, k, "broker", nodesChart, "--set=insecure=true,image="+s.nodeImage(), `--set-json=networkPolicy.from=[{"podSelector": {}}]`); err != nil {
		return "", err
	}
	if _, err := k.run(ctx, "rollout", "status", "statefulset/broker", "--timeout="+s.opts.limit.String()); err != nil {
		return "", err
	}
	if err := ns("lookup", "kept"); err != nil {
		return "", err
	}
	return "", refusedWith(ns("remove", "kept"), "may not remove", "a removal that the ACL forbids")
}
