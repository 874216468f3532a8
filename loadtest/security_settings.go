package loadtest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	// testerIdentity is that of the test servers, and of the run's own requests, as for readiness.
	testerIdentity = "pyro-cluster-loadtest"
	// nodeIdentity is the name in the certificate that the nodes share.
	nodeIdentity = testerIdentity + "-node"
	// defaultLoadIdentity is that of the script, or of the generator's calls.
	defaultLoadIdentity = "load"
	// setupName stands for the command of --setup in --identity, and is its default identity.
	setupName = "setup"
)

// checkSetup refuses a --setup that would not run.  It needs the programs of --spawn.
func (c *Config) checkSetup() error {
	switch {
	case c.Setup == "":
	case c.Spawn == "" || (c.spawn != nil && c.hasTestServers()):
		return errors.New("--setup prepares the nodes of --spawn for your own programs or script: leave it out")
	case c.hasProgram(setupName):
		return errors.New("with --setup, the name setup stands for that command: give the program another name")
	}
	return nil
}

func (c *Config) hasProgram(name string) bool {
	return slices.ContainsFunc(c.programs, func(p *program) bool { return p.name == name })
}

// parseSecurity parses --secure, --acl-file and --identity.  It needs the programs of --spawn.
func (c *Config) parseSecurity() error {
	c.Secure = c.Secure || c.ACLFile != ""
	switch {
	case c.Spawn != "" && (c.Nodes.TLSSource != nil || c.Nodes.Handshake != nil):
		return errors.New("--spawn starts its own cluster, and --secure gives that certificates: leave out --tls-ca and --secret-file")
	case c.Spawn == "" && (c.Secure || len(c.Identities) > 0):
		return errors.New("--secure, --acl-file and --identity are for the cluster that --spawn starts: for your own deployment, give --tls-ca, --tls-cert and --tls-key")
	case !c.Secure && len(c.Identities) > 0:
		return errors.New("--identity is the name in a certificate: add --secure or --acl-file")
	case !c.Secure || c.spawn == nil: // parseSpawn has reported its error
		return nil
	case c.hasTestServers() && (c.ACLFile != "" || len(c.Identities) > 0):
		return errors.New("--acl-file and --identity are for your own programs and scripts, and the test servers enforce no rules: give only --secure")
	}
	err := c.parseIdentities()
	if c.ACLFile == "" {
		return err
	}
	var aclErr error
	if c.rules, aclErr = readRules(c.ACLFile); aclErr != nil {
		aclErr = fmt.Errorf("--acl-file: %w", aclErr)
	}
	return errors.Join(err, aclErr)
}

// parseIdentities gives the load and each program its identity.
func (c *Config) parseIdentities() error {
	var errs []error
	var ofPrograms []string
	for _, text := range c.Identities {
		name, identity, _ := strings.Cut(text, "=")
		switch identity = strings.TrimSpace(identity); {
		case strings.TrimSpace(name) == setupName && identity != "" && !c.hasProgram(setupName):
			if c.Setup == "" || c.setupIdentity != "" {
				errs = append(errs, fmt.Errorf("--identity %q is for the command of --setup: give each of them once", text))
			}
			c.setupIdentity = identity
		case strings.Contains(text, "="):
			ofPrograms = append(ofPrograms, text)
		case strings.TrimSpace(text) == "":
			errs = append(errs, errors.New("--identity is empty: write IDENTITY for the load, or NAME=IDENTITY for a program"))
		case c.loadIdentity != "":
			errs = append(errs, errors.New("--identity is given twice for the load: write NAME=IDENTITY for a program"))
		default:
			c.loadIdentity = strings.TrimSpace(text)
		}
	}
	errs = append(errs, c.assign("--identity", "IDENTITY", ofPrograms, func(p *program) *string { return &p.identity }))
	c.loadIdentity = cmp.Or(c.loadIdentity, defaultLoadIdentity)
	if c.Setup != "" {
		c.setupIdentity = cmp.Or(c.setupIdentity, setupName)
	}
	for _, p := range c.programs {
		p.identity = cmp.Or(p.identity, p.name)
	}
	for _, identity := range c.userIdentities() {
		if identity == testerIdentity || identity == nodeIdentity {
			errs = append(errs, fmt.Errorf("the identity %s is the load tester's own: choose another with --identity", identity))
		}
	}
	return errors.Join(errs...)
}

// userIdentities returns the distinct identities of the load, the set-up and the programs.
func (c *Config) userIdentities() []string {
	identities := []string{c.loadIdentity}
	if c.setupIdentity != "" {
		identities = append(identities, c.setupIdentity)
	}
	for _, p := range c.programs {
		identities = append(identities, p.identity)
	}
	slices.Sort(identities)
	return slices.Compact(identities)
}
