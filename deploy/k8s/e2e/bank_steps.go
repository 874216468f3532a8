package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

//go:embed bank/version2.py
var version2Source string

// bankSteps are the steps under Python callers.  Each acts on both banks.
func (s *testRun) bankSteps() []step {
	return []step{
		{part: withBanks, key: "bank-update", name: "roll the banks to a new version", planned: true, run: s.updateBanks},
		{part: withBanks, key: "bank-scale-up", name: "scale the banks to 5", planned: true, run: s.scaleBanks(5)},
		{part: withBanks, key: "bank-scale-down", name: "scale the banks to 2", planned: true, run: s.scaleBanks(2)},
		{part: withBanks, key: "bank-drain", name: "drain the machine of each bank's primary", planned: true, run: s.drainPrimaries},
		{part: withBanks, key: "bank-delete-all", name: "delete all pods of the banks at once", run: s.deleteBanks},
		{part: withBanks, key: "bank-restore", name: "lose the nodes' volumes, restore a backup", run: s.restore},
	}
}

// kubectlAll runs kubectl commands in order, up to the first error.
func (s *testRun) kubectlAll(ctx context.Context, commands ...[]string) error {
	for _, args := range commands {
		if _, err := s.kube.run(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

// updateBanks gives the package's bank new code, and restarts the stock one.
func (s *testRun) updateBanks(ctx context.Context) (string, error) {
	command, _ := json.Marshal([]string{"python", "-c", version2Source}) // strings always encode
	patch := fmt.Sprintf(`--patch=[{"op": "add", "path": "/spec/template/spec/containers/0/command", "value": %s}]`, command)
	err := s.kubectlAll(ctx,
		[]string{"patch", s.banks[0].ref(), "--type=json", patch},
		[]string{"rollout", "status", s.banks[0].ref(), "--timeout=" + s.opts.limit.String()})
	if err == nil {
		_, err = s.update(ctx, s.banks[1])
	}
	if err != nil {
		return "", err
	}
	return "", s.checkVersion2(ctx)
}

func (s *testRun) checkVersion2(ctx context.Context) error {
	var currency string
	if err := s.onNode(ctx, &currency, "call", "PYRONAME:bank", "currency"); err != nil {
		return err
	}
	if currency != "EUR" {
		return fmt.Errorf("the new version's method returns %q, want EUR", currency)
	}
	return nil
}

// member is a server in the output of "replicate status".
type member struct {
	URI     string `json:"uri"`
	InSync  bool   `json:"in_step"`
	Primary bool   `json:"primary"`
	Role    string `json:"role"` // of a server in Go, which has neither of the two above
}

func (s *testRun) members(ctx context.Context, bank workload) ([]member, error) {
	var status struct {
		Members []member `json:"members"`
	}
	err := s.onNode(ctx, &status, "replicate", "status", bank.Meta.Name)
	return status.Members, err
}

// scaleBanks also checks that ready pods are in sync, and that stopped ones have left.
func (s *testRun) scaleBanks(replicas int) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		for _, bank := range s.banks {
			if _, err := s.kube.run(ctx, "scale", bank.ref(), fmt.Sprintf("--replicas=%d", replicas)); err != nil {
				return "", err
			}
			if err := s.kube.settled(ctx, s.opts.limit, bank); err != nil {
				return "", err
			}
			members, err := s.members(ctx, bank)
			if err != nil {
				return "", err
			}
			if len(members) != replicas || slices.ContainsFunc(members, func(m member) bool { return !m.InSync }) {
				return "", fmt.Errorf("%s has the members %+v, want %d in sync", bank.ref(), members, replicas)
			}
		}
		return "", nil
	}
}

// drainPrimaries evicts the primary of each bank in turn, with the test's other pods on its machine.
func (s *testRun) drainPrimaries(ctx context.Context) (string, error) {
	var machines []string
	for _, bank := range s.banks {
		machine, err := s.machineOfPrimary(ctx, bank)
		if err != nil {
			return "", err
		}
		if err := s.drainNode(ctx, machine, drainTimeout); err != nil {
			return "", err
		}
		if _, err := s.kube.run(ctx, "uncordon", machine); err != nil {
			return "", err
		}
		if err := s.ready(ctx); err != nil {
			return "", err
		}
		machines = append(machines, machine)
	}
	return strings.Join(machines, ", "), nil
}

func (s *testRun) machineOfPrimary(ctx context.Context, bank workload) (string, error) {
	members, err := s.members(ctx, bank)
	if err != nil {
		return "", err
	}
	pods, err := s.kube.pods(ctx, bank.selector())
	if err != nil {
		return "", err
	}
	for _, p := range pods {
		address := "@" + net.JoinHostPort(p.Status.PodIP, "")
		name := "@" + strings.NewReplacer(".", "-", ":", "-").Replace(p.Status.PodIP) + "." // under TLS
		isPrimary := func(m member) bool {
			return (m.Primary || m.Role == "primary") && (strings.Contains(m.URI, address) || strings.Contains(m.URI, name))
		}
		if slices.ContainsFunc(members, isPrimary) {
			return p.Spec.NodeName, nil
		}
	}
	return "", fmt.Errorf("no pod of %s is the primary among %+v", bank.ref(), members)
}

// deleteBanks leaves the servers no time for a graceful shutdown.
func (s *testRun) deleteBanks(ctx context.Context) (string, error) {
	_, err := s.kube.run(ctx, "delete", "pods", "--now", "--selector=app.kubernetes.io/name in ("+strings.Join(bankNames, ",")+")")
	return "", err
}

// restore follows docs/operate/kubernetes.md.  The callers pause before the last backup, since a restore
// loses what came after it.  They and the banks' pods keep running, and must find the new cluster.
func (s *testRun) restore(ctx context.Context) (string, error) {
	if _, err := s.tellCallers(ctx, "pause"); err != nil {
		return "", err
	}
	if err := s.awaitBackup(ctx); err != nil {
		return "", err
	}
	// The servers get a deposit that the backup lacks.  If the state came from them, it would stay.
	if err := s.depositFirst(ctx); err != nil {
		return "", err
	}
	began := time.Now()
	deleteClaims := []string{"delete", "pvc", "--timeout=" + s.opts.limit.String()}
	for i := range s.nodes.Spec.Replicas {
		deleteClaims = append(deleteClaims, fmt.Sprintf("data-%s-%d", s.nodes.Meta.Name, i))
	}
	if err := s.kubectlAll(ctx, []string{"scale", s.nodes.ref(), "--replicas=0"}, deleteClaims); err != nil {
		return "", err
	}
	if err := s.applyKustomization(ctx, "restore"); err != nil {
		return "", err
	}
	err := s.kubectlAll(ctx,
		[]string{"wait", "job/broker-restore", "--for=condition=Complete", "--timeout=" + s.opts.limit.String()},
		[]string{"delete", "job/broker-restore"},
		[]string{"scale", s.nodes.ref(), fmt.Sprintf("--replicas=%d", s.nodes.Spec.Replicas)},
		[]string{"rollout", "status", s.nodes.ref(), "--timeout=" + s.opts.limit.String()})
	if err != nil {
		return "", err
	}
	for _, name := range bankNames {
		if err := s.onNode(ctx, new(any), "replicate", "resume", name, "--timeout=1m"); err != nil {
			return "", err
		}
	}
	if err := s.ready(ctx); err != nil {
		return "", err
	}
	return fmt.Sprintf("down for %.0f s", time.Since(began).Seconds()), s.depositFirst(ctx)
}

// depositFirst makes a deposit at each bank, to an account that must be empty.
func (s *testRun) depositFirst(ctx context.Context) error {
	for _, name := range bankNames {
		var balance int
		if err := s.onNode(ctx, &balance, "call", "PYRONAME:"+name, "deposit", "late", "1"); err != nil {
			return err
		}
		if balance != 1 {
			return errors.New(name + " has a deposit that was made after the backup")
		}
	}
	return nil
}

// awaitBackup waits for a scheduled backup that has all changes until now.  It detects one by a name
// that it registers, so it compares no clocks.
func (s *testRun) awaitBackup(ctx context.Context) error {
	const marker = "before-backup"
	if err := s.onNode(ctx, new(any), "ns", "register", marker, "PYRO:marker@localhost:1"); err != nil {
		return err
	}
	return waitFor(ctx, s.opts.limit, "a scheduled backup", func(ctx context.Context) (string, error) {
		out, err := s.kube.run(ctx, "exec", s.nodes.Meta.Name+"-0", "--", program, "ns", "export", "--backup=/backups", "--prefix="+marker)
		if !strings.Contains(out, marker) {
			return "the newest one is too old", err
		}
		return "", err
	})
}
