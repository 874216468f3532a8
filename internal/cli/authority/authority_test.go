package authority_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/authority"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

const day = 24 * time.Hour

// newDir makes a CA with a certificate of a server and one of a client, for a year.
func newDir(t *testing.T) (dir string, d *authority.Dir) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "pki")
	d, err := authority.Create(dir, "test", time.Now().Add(3650*day))
	if err != nil {
		t.Fatal(err)
	}
	_, err = d.Issue(false, authority.Request{Name: "bank", Hosts: []string{"localhost", "127.0.0.1"}, URIs: []string{"pyro-cluster:node"}, Until: time.Now().Add(365 * day)},
		authority.Request{Name: "joe", ClientOnly: true, Until: time.Now().Add(365 * day)})
	if err != nil {
		t.Fatal(err)
	}
	return dir, d
}

func TestModes(t *testing.T) {
	t.Parallel()
	dir, d := newDir(t)
	for file, want := range map[string]os.FileMode{".": 0o700, "ca.key": 0o600, "joe.key": 0o600, "ca.pem": 0o644, "joe.pem": 0o644} {
		info, err := os.Stat(filepath.Join(dir, file))
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has mode %04o, want %04o", file, got, want)
		}
	}
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(files) != 6 {
		t.Errorf("got %v, %v, want a certificate and a key of ca, bank and joe", files, err)
	}
	if err := os.Chmod(filepath.Join(dir, "ca.key"), 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Issue(false, authority.Request{Name: "ann", Until: time.Now().Add(day)}); err == nil || !strings.Contains(err.Error(), "has mode 0640") {
		t.Errorf("a key that others can read: got %v", err)
	}
}

// TestKeep: nothing is replaced unless that is asked for, and a command that cannot do all does
// nothing.
func TestKeep(t *testing.T) {
	t.Parallel()
	dir, d := newDir(t)
	read := func() string {
		var all strings.Builder
		for _, name := range []string{"ca", "bank", "joe"} {
			for _, suffix := range []string{".pem", ".key"} {
				text, err := os.ReadFile(filepath.Join(dir, name+suffix))
				if err != nil {
					t.Fatal(err)
				}
				all.Write(text)
			}
		}
		return all.String()
	}
	before := read()
	if _, err := authority.Create(dir, "again", time.Now().Add(day)); !errors.Is(err, authority.ErrExists) {
		t.Errorf("second authority: got %v, want %v", err, authority.ErrExists)
	}
	until := time.Now().Add(day)
	for name, want := range map[string]string{
		"joe": "exists already", "ca": "the CA itself", "CA": "the CA itself", "../joe": "cannot be the name of a file", ".joe": "cannot be", "": "0 bytes",
		strings.Repeat("x", 65): "65 bytes", "a\nb": "cannot be", "-rf": "cannot be",
	} {
		if _, err := d.Issue(false, authority.Request{Name: "ann", Until: until}, authority.Request{Name: name, Until: until}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want ... %s", name, err, want)
		}
	}
	for _, host := range []string{"", "a b", "a/b", "*", "a..b", "-a", "1.2.3.4/8"} {
		if _, err := d.Issue(false, authority.Request{Name: "ann", Hosts: []string{host}, Until: until}); err == nil {
			t.Errorf("host %q is accepted", host)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "ann.pem")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("ann has a certificate although the other could not be made: %v", err)
	}
	if read() != before {
		t.Error("files have changed")
	}
	if _, err := d.Issue(true, authority.Request{Name: "joe", Until: until}); err != nil || read() == before {
		t.Errorf("replace joe: got %v", err)
	}
	if _, err := tls.LoadX509KeyPair(filepath.Join(dir, "joe.pem"), filepath.Join(dir, "joe.key")); err != nil {
		t.Error(err)
	}
}

func TestRenew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, _ := newDir(t)
		d, err := authority.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		soon := func() string {
			all, err := d.List()
			if err != nil {
				t.Fatal(err)
			}
			var names []string
			for _, e := range all {
				if e.EndsSoon(time.Now()) {
					names = append(names, e.Name)
				}
			}
			return strings.Join(names, " ")
		}
		time.Sleep(240 * day)
		if got := soon(); got != "" {
			t.Errorf("%s: end soon after 240 of 365 days", got)
		}
		time.Sleep(4 * day)
		if got := soon(); got != "bank joe" {
			t.Errorf("after 244 days %q end soon, want bank and joe", got)
		}
		if err := os.Remove(filepath.Join(dir, "bank.key")); err != nil { // it is where it is used, and nowhere else
			t.Fatal(err)
		}
		old, err := d.List()
		if err != nil {
			t.Fatal(err)
		}
		e, err := d.Renew("bank", 0)
		if err != nil {
			t.Fatal(err)
		}
		before, after := old[1].Certificate, e.Certificate
		if got := time.Until(after.NotAfter); got != 365*day {
			t.Errorf("renewed for %v, want 365 days", got)
		}
		if !slices.Equal(after.DNSNames, before.DNSNames) || len(after.IPAddresses) != 1 || len(after.URIs) != 1 || after.Subject.String() != before.Subject.String() ||
			string(after.RawSubjectPublicKeyInfo) != string(before.RawSubjectPublicKeyInfo) || !slices.Equal(after.ExtKeyUsage, before.ExtKeyUsage) {
			t.Errorf("renewed: %+v, want names, key and uses of %+v", after, before)
		}
		if after.SerialNumber.Cmp(before.SerialNumber) == 0 {
			t.Error("two certificates have one serial number")
		}
		if got := soon(); got != "joe" {
			t.Errorf("then %q end soon, want joe", got)
		}
		if _, err := d.Renew("ann", 0); !errors.Is(err, authority.ErrUnknown) {
			t.Errorf("renew what is not there: got %v, want %v", err, authority.ErrUnknown)
		}

		// The CA outlives its certificates: a renewed one verifies those of before.
		time.Sleep(3380 * day)
		if _, err := d.Issue(false, authority.Request{Name: "late", Until: time.Now().Add(365 * day)}); err != nil {
			t.Fatal(err)
		}
		if _, err := d.Renew("ca", 0); err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AddCert(d.Authority().Certificate)
		all, err := d.List()
		if err != nil {
			t.Fatal(err)
		}
		late := all[slices.IndexFunc(all, func(e authority.Entry) bool { return e.Name == "late" })].Certificate
		if _, err := late.Verify(x509.VerifyOptions{Roots: roots}); err != nil {
			t.Error(err)
		}
		if !late.NotAfter.Equal(old[0].Certificate.NotAfter) {
			t.Errorf("a certificate ends at %v, want the end of its authority, %v", late.NotAfter, old[0].Certificate.NotAfter)
		}
	})
}

// handshake has a server and a client of Python's ssl module check each other as strictly as
// OpenSSL can, without a socket.
const handshake = `
import ssl, sys
ca, bank, joe = sys.argv[1:]
def context(purpose, name):
    c = ssl.create_default_context(purpose, cafile=ca)
    c.verify_flags |= ssl.VERIFY_X509_STRICT
    c.verify_mode = ssl.CERT_REQUIRED
    c.load_cert_chain(name + ".pem", name + ".key")
    return c
a, b = ssl.MemoryBIO(), ssl.MemoryBIO()
client = context(ssl.Purpose.SERVER_AUTH, joe).wrap_bio(a, b, server_hostname="localhost")
server = context(ssl.Purpose.CLIENT_AUTH, bank).wrap_bio(b, a, server_side=True)
waiting = [client, server]
for _ in range(10):
    for side in list(waiting):
        try:
            side.do_handshake()
            waiting.remove(side)
        except ssl.SSLWantReadError:
            pass
assert not waiting, "the handshake does not end"
print(dict(x[0] for x in server.getpeercert()["subject"])["commonName"])
`

func TestPython(t *testing.T) {
	t.Parallel()
	dir, _ := newDir(t)
	python := e2e.Python(t)
	file := func(name string) string { return filepath.Join(dir, name) }
	out, err := exec.CommandContext(t.Context(), python, "-c", handshake, file("ca.pem"), file("bank"), file("joe")).CombinedOutput()
	if got := strings.TrimSpace(string(out)); err != nil || got != "joe" {
		t.Errorf("Python sees a client %q, want joe: %v", got, err)
	}
	// A client cannot pass for a server.
	out, err = exec.CommandContext(t.Context(), python, "-c", handshake, file("ca.pem"), file("joe"), file("bank")).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "CERTIFICATE_VERIFY_FAILED") {
		t.Errorf("a client as a server: got %s, %v", out, err)
	}
}

func TestRenewKeepsTheRestOfAFile(t *testing.T) {
	t.Parallel()
	dir, d := newDir(t)
	otherDir, _ := newDir(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	read := func(dir, name string) string {
		text, err := os.ReadFile(filepath.Join(dir, name))
		check(err)
		return string(text)
	}
	joe, key := read(dir, "joe.pem"), read(dir, "joe.key")
	for _, tt := range []struct{ name, before, certificate, after string }{
		{"key-last", "", joe, key},
		{"ca", "# ours\n", read(dir, "ca.pem"), read(otherDir, "ca.pem")},
		{"key-first", key, joe, ""},
	} {
		file := filepath.Join(dir, tt.name+".pem")
		check(os.WriteFile(file, []byte(tt.before+tt.certificate+tt.after), 0o600))
		check(os.Chmod(file, 0o600))
		e, err := d.Renew(tt.name, 0)
		check(err)
		if read(dir, tt.name+".pem") != tt.before+string(authority.EncodeCertificate(e.Certificate))+tt.after {
			t.Errorf("%s: more than the certificate has changed", tt.name)
		}
		info, err := os.Stat(file)
		check(err)
		if tt.name != "ca" && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has a key, and now the mode %v", tt.name, info.Mode())
		}
	}
	check(os.WriteFile(filepath.Join(dir, "only-key.pem"), []byte(key), 0o600))
	if all, err := d.List(); err != nil || len(all) != 5 {
		t.Errorf("beside a file with only a key: got %d certificates, %v, want 5", len(all), err)
	}
	check(os.WriteFile(filepath.Join(dir, "damaged.pem"), []byte(key+joe[:100]), 0o600))
	if _, err := d.List(); err == nil {
		t.Error("a damaged certificate is passed over in silence")
	}
}

func TestRenewFollowsALink(t *testing.T) {
	t.Parallel()
	dir, d := newDir(t)
	link, target := filepath.Join(dir, "joe.pem"), filepath.Join(t.TempDir(), "served.pem")
	if err := errors.Join(os.Rename(link, target), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	renewed, err := d.Renew("joe", 0)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(target); string(text) != string(authority.EncodeCertificate(renewed.Certificate)) {
		t.Errorf("the link's target lacks the new certificate (%v)", err)
	}
}
