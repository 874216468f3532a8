package authority

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

const beginCertificate = "-----BEGIN CERTIFICATE-----"

var errOnlyKey = errors.New("has a key, but no certificate in PEM")

// pemFile is the first certificate of a file, and the text around it, such as a key or another CA.
type pemFile struct {
	path          string
	certificate   *x509.Certificate
	before, after []byte
	hasKey        bool
}

func readPEMFile(path string) (pemFile, error) {
	text, err := textfile.ReadPEM(path)
	if err != nil {
		return pemFile{}, err
	}
	hasKey := bytes.Contains(text, []byte("PRIVATE KEY-----"))
	if hasKey && !bytes.Contains(text, []byte(beginCertificate)) {
		return pemFile{}, fmt.Errorf("%s %w", path, errOnlyKey)
	}
	block, after := pem.Decode(text)
	for block != nil && block.Type != "CERTIFICATE" {
		block, after = pem.Decode(after)
	}
	if block == nil {
		return pemFile{}, fmt.Errorf("%s has no certificate in PEM", path)
	}
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return pemFile{}, fmt.Errorf("%s: %w", path, err)
	}
	end := len(text) - len(after)
	start := bytes.LastIndex(text[:end], []byte(beginCertificate))
	return pemFile{path: path, certificate: c, before: text[:start], after: after, hasKey: hasKey}, nil
}

func readCertificate(path string) (*x509.Certificate, error) {
	f, err := readPEMFile(path)
	return f.certificate, err
}

// replaceCertificate rewrites the file with another certificate.  A file with a key keeps its mode
// and its owner, so that the same users can read it.  A symbolic link stays one, since programs
// may read its target.
func (f pemFile) replaceCertificate(c *x509.Certificate) error {
	path, err := filepath.EvalSymlinks(f.path)
	if err != nil {
		return err
	}
	text := slices.Concat(f.before, EncodeCertificate(c), f.after)
	if !f.hasKey {
		return write(path, text, 0o644, os.Rename)
	}
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	return write(path, text, 0o600, func(from, to string) error {
		if err := copyOwner(from, old); err != nil {
			return fmt.Errorf("keep the owner of %s: %w", to, err)
		}
		if err := os.Chmod(from, old.Mode().Perm()); err != nil {
			return err
		}
		return os.Rename(from, to)
	})
}
