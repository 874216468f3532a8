// Package certs loads the TLS certificates of a client or server from files, and reloads them when
// the files change.
package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// Options name the PEM files; Pyro5's settings that mean the same are in
// brackets.
type Options struct {
	// Cert is this side's certificate, followed by intermediate CAs [SSL_SERVERCERT,
	// SSL_CLIENTCERT].  A server needs one.  A client without one presents none.
	Cert string
	// Key is the private key of Cert, without a passphrase [SSL_SERVERKEY, SSL_CLIENTKEY].  Empty
	// means that Cert holds it, too.
	Key string
	// CA is a file, or a directory of files, with the CAs that sign the peer's certificates
	// [SSL_CACERTS].  On a server it enables mTLS: clients must present a certificate
	// [SSL_REQUIRECLIENTCERT].  If it is empty, a client uses the system's CAs, and a server asks
	// for no certificate.
	CA string
	// ClientAuth, if not zero, says what a server asks of its clients, whether or not there is a CA.  Without
	// one, it verifies their certificates with the system's CAs.
	ClientAuth tls.ClientAuthType
	// CheckCert, if not nil, validates this side's certificate.  If it fails, the last good one
	// stays in use.
	CheckCert func(*x509.Certificate) error
	// Logger gets the errors of reloading.  Nil discards them.
	Logger *slog.Logger
}

// Files are certificates that reload.  Each handshake uses the files' current content, so
// certificates and CAs can be rotated without a restart.  Open connections are not affected.  While
// the files are unusable (a certificate without its key, say), the last good ones stay in use.
// Files is safe for concurrent use.
type Files struct {
	opts Options

	mu      sync.Mutex // protects what follows
	seen    []fs.FileInfo
	current *tls.Config
	failed  string // text of the last failure, which is logged once

	caCerts []*x509.Certificate // the CA certificates of current
}

// Open reads the files.
func Open(opts Options) (*Files, error) {
	if opts.Key == "" {
		opts.Key = opts.Cert
	}
	if opts.Cert == "" && opts.Key != "" {
		return nil, errors.New("core: TLS: a key without a certificate")
	}
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	f := &Files{opts: opts}
	err := f.readLocked()
	if err != nil && f.changedLocked() {
		// Even an atomic rotation, as that of a mounted secret, can come between the certificate and its key.
		err = f.readLocked()
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Config returns the configuration for the next handshake, as core.ProxyOptions.TLSSource needs it.
// The caller must not modify it.
func (f *Files) Config() *tls.Config {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed != "" || f.changedLocked() {
		f.reloadLocked()
	}
	return f.current
}

// Server returns a configuration for core.DaemonOptions.TLS, and for any other server, that follows
// the files by itself.
func (f *Files) Server() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return f.Config(), nil },
	}
}

// Certificates returns the certificates of the next handshake, for example to check when they
// expire: this side's chain, and the CAs in [Options].CA. The caller must not modify them.
func (f *Files) Certificates() (own, caCerts []*x509.Certificate) {
	config := f.Config()
	f.mu.Lock()
	caCerts = f.caCerts
	f.mu.Unlock()
	for _, pair := range config.Certificates {
		for _, der := range pair.Certificate {
			if c, err := x509.ParseCertificate(der); err == nil { // crypto/tls has parsed the first one
				own = append(own, c)
			}
		}
	}
	return own, caCerts
}

func (f *Files) reloadLocked() {
	err := f.readLocked()
	switch {
	case err == nil:
		f.failed = ""
		f.opts.Logger.Info("certificates reloaded", "cert", f.opts.Cert, "ca", f.opts.CA)
	case err.Error() != f.failed:
		f.failed = err.Error()
		f.opts.Logger.Error("cannot reload the certificates; the previous ones stay in use", "error", err)
	}
}

// changedLocked compares the files with those that were read.
func (f *Files) changedLocked() bool {
	now, err := f.stat()
	return err != nil || !slices.EqualFunc(now, f.seen, func(a, b fs.FileInfo) bool {
		return a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size() && os.SameFile(a, b)
	})
}

// stat returns the FileInfo of each file.  It follows symbolic links, because mounted secrets are
// rotated by changing a link.
func (f *Files) stat() ([]fs.FileInfo, error) {
	files := make([]string, 0, 3)
	if f.opts.Cert != "" {
		files = append(files, f.opts.Cert, f.opts.Key)
	}
	caCerts, err := caFiles(f.opts.CA)
	if err != nil {
		return nil, err
	}
	infos := make([]fs.FileInfo, 0, len(files)+len(caCerts))
	for _, name := range append(files, caCerts...) {
		info, err := os.Stat(name)
		if err != nil {
			return nil, fmt.Errorf("core: TLS: %w", err)
		}
		infos = append(infos, info)
	}
	return infos, nil
}

// readLocked reads the files.  It stats them first, so that a concurrent change is seen the next
// time.
func (f *Files) readLocked() error {
	seen, err := f.stat()
	if err != nil {
		return err
	}
	f.seen = seen
	// No session resumption: a resumed session would outlive the removal of its client's CA.
	c := &tls.Config{MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true}
	if f.opts.Cert != "" {
		pair, err := textfile.ReadKeyPair(f.opts.Cert, f.opts.Key)
		if err != nil {
			return fmt.Errorf("core: TLS: certificate %s with key %s: %w", f.opts.Cert, f.opts.Key, err)
		}
		if check := f.opts.CheckCert; check != nil {
			if err := check(pair.Leaf); err != nil {
				return fmt.Errorf("core: TLS: %s: %w", f.opts.Cert, err)
			}
		}
		c.Certificates = []tls.Certificate{pair}
	}
	var caCerts []*x509.Certificate
	if f.opts.CA != "" {
		if caCerts, err = readCAs(f.opts.CA, f.opts.Logger); err != nil {
			return err
		}
		pool := x509.NewCertPool()
		for _, a := range caCerts {
			pool.AddCert(a)
		}
		c.RootCAs, c.ClientCAs, c.ClientAuth = pool, pool, tls.RequireAndVerifyClientCert
	}
	c.ClientAuth = cmp.Or(f.opts.ClientAuth, c.ClientAuth)
	f.current, f.caCerts = c, caCerts
	return nil
}

// caFiles returns path, or the files in it if it is a directory.
func caFiles(path string) ([]string, error) {
	if path == "" {
		return nil, nil
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("core: TLS: CA certificates: %w", err)
	}
	if !info.IsDir() {
		return []string{path}, nil
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, fmt.Errorf("core: TLS: CA certificates: %w", err)
	}
	var files []string
	for _, e := range entries {
		name := filepath.Join(path, e.Name())
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
			files = append(files, name)
		}
	}
	return files, nil
}

// readCAs reads the CA certificates in a file or directory, and fails if there are none.
// Like [x509.CertPool], it skips other content.  Damaged certificates, and damaged or oversized files
// in a directory, are logged.
func readCAs(path string, log *slog.Logger) ([]*x509.Certificate, error) {
	files, err := caFiles(path)
	if err != nil {
		return nil, err
	}
	var all []*x509.Certificate
	for _, name := range files {
		text, err := textfile.ReadPEM(name)
		if _, isUnreadable := errors.AsType[*fs.PathError](err); isUnreadable {
			return nil, fmt.Errorf("core: TLS: CA certificates: %w", err)
		}
		if err != nil {
			if name == path {
				return nil, fmt.Errorf("core: TLS: %w", err)
			}
			log.Warn("skipping a damaged file among the CA certificates", "file", name, "error", err)
			continue
		}
		want := len(all) + strings.Count("\n"+string(text), "\n-----BEGIN CERTIFICATE-----")
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			if block.Type != "CERTIFICATE" || len(block.Headers) > 0 {
				continue
			}
			if c, err := x509.ParseCertificate(block.Bytes); err == nil {
				all = append(all, c)
			}
		}
		if len(all) < want {
			log.Warn("skipping damaged CA certificates", "file", name, "count", want-len(all))
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("core: TLS: no certificate in %s, which should hold CA certificates in PEM", path)
	}
	return all, nil
}
