package pyrocluster

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"strconv"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/client/settings"
)

// environment is what the variables and the context say.
type environment struct {
	settings.Connection
	sources settings.Sources
	toNodes core.ProxyOptions // sends the secret, which no other server may get
}

// readEnvironment reads the settings, and the files that they name.  nodes may be empty.
func readEnvironment(nodes []string) (*environment, error) {
	e := &environment{sources: settings.OfProcess()}
	err := e.sources.CheckSpelling()
	if err != nil {
		return nil, err
	}
	if e.Connection, err = e.sources.Connection(nodes); err != nil {
		return nil, err
	}
	e.Logger = slog.Default()
	if e.toNodes, err = e.ToNodes(); err != nil {
		return nil, err
	}
	value, isSet := e.sources.Variables["PCLUSTER_TLS_CA"]
	if isEmpty := isSet && textfile.Trim(value) == ""; isEmpty && e.CA == "" {
		e.Logger.Warn("connections do not use TLS, because PCLUSTER_TLS_CA is empty")
	}
	return e, nil
}

func (e *environment) variable(name string) string { return textfile.Trim(e.sources.Variables[name]) }

// isClientCertOptional reports whether a server should also admit clients without a certificate.
func (e *environment) isClientCertOptional() (bool, error) {
	value := e.variable(serveenv.ClientCert)
	mode, err := parse.Choice(cmp.Or(value, "required"), "required", "optional")
	if err != nil {
		return false, fmt.Errorf("%s is %q: %w", serveenv.ClientCert, value, err)
	}
	return mode == "optional", nil
}

// serverTLS returns the configuration with which a server listens, or nil if the cluster does not use TLS.
func (e *environment) serverTLS(isClientCertOptional bool) (*tls.Config, error) {
	if e.CA == "" {
		return nil, nil
	}
	if e.Cert == "" {
		return nil, errors.New("a server needs a certificate for TLS: set PCLUSTER_TLS_CERT and PCLUSTER_TLS_KEY")
	}
	clientAuth := tls.RequireAndVerifyClientCert
	if isClientCertOptional {
		clientAuth = tls.VerifyClientCertIfGiven
	}
	files, err := e.Files(clientAuth)
	if err != nil {
		return nil, err
	}
	return files.Server(), nil
}

// httpPort returns the port for probes and metrics, or 0 for none.
func (e *environment) httpPort() (int, error) {
	value := e.variable(serveenv.HTTPPort)
	port, err := strconv.ParseUint(cmp.Or(value, "0"), 10, 16)
	if err != nil {
		return 0, fmt.Errorf("%s is %q: want a port from 1 to 65535, or 0 for none", serveenv.HTTPPort, value)
	}
	return int(port), nil
}
