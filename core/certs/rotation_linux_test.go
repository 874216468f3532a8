package certs_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

// TestOpenDuringRotation has the files replaced after Open has opened the certificate, and before it opens the key.
func TestOpenDuringRotation(t *testing.T) {
	t.Parallel()
	oldCert, key := testcert.New(t, "old").Issue(t, "localhost")
	newCert, newKey := testcert.New(t, "new").Issue(t, "localhost")
	oldText, err := os.ReadFile(oldCert)
	if err != nil {
		t.Fatal(err)
	}
	cert := filepath.Join(t.TempDir(), "cert.pem")
	if err := syscall.Mkfifo(cert, 0o600); err != nil {
		t.Fatal(err)
	}

	rotated := make(chan error, 1)
	go func() {
		// Opening a pipe waits for its reader, which then waits until the pipe is closed.
		pipe, err := os.OpenFile(cert, os.O_WRONLY, 0)
		if err != nil {
			rotated <- err
			return
		}
		_, err = pipe.Write(oldText)
		rotated <- errors.Join(err, os.Rename(newCert, cert), os.Rename(newKey, key), pipe.Close())
	}()

	files, err := certs.Open(certs.Options{Cert: cert, Key: key})
	if err := errors.Join(err, <-rotated); err != nil {
		t.Fatal(err)
	}
	if own, _ := files.Certificates(); own[0].Issuer.CommonName != "new" {
		t.Errorf("the certificate is from %q, want the new one", own[0].Issuer.CommonName)
	}
}
