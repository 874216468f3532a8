package authority

import (
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// Name is the base name of the CA's own files: ca.pem and ca.key.
const Name = "ca"

const (
	certSuffix = ".pem"
	keySuffix  = ".key"
)

// ErrExists is returned instead of overwriting a file.
var ErrExists = errors.New("exists already")

// ErrUnknown is returned for a name without a certificate.
var ErrUnknown = errors.New("no such certificate")

// Dir is a directory with a CA (ca.pem, ca.key) and the certificates that it has issued, each with
// its key (NAME.pem, NAME.key).  The keys of issued certificates may be moved away, since renewal
// needs only the certificate.
//
// Files are written atomically, and none is replaced unless the caller says so.
type Dir struct {
	path string
	cert *x509.Certificate // the CA's certificate
}

// Entry is a certificate in a [Dir].
type Entry struct {
	Name        string
	File        string
	Certificate *x509.Certificate
}

// Create creates a directory with a new CA, which expires at the given time.  It returns
// [ErrExists] if the directory has a CA already.
func Create(path, commonName string, until time.Time) (*Dir, error) {
	d := &Dir{path: path}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	if err := d.checkFree(Name); err != nil {
		return nil, err
	}
	a, err := New(commonName, until)
	if err != nil {
		return nil, err
	}
	d.cert = a.Certificate
	return d, d.add(Name, a.Certificate, a.key, os.Link)
}

// Open reads the CA certificate of a directory.  The CA's key is read only for signing.
func Open(path string) (*Dir, error) {
	d := &Dir{path: path}
	var err error
	d.cert, err = readCertificate(d.file(Name, certSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("no CA: %w", err)
	}
	return d, err
}

// Authority returns the CA's certificate.
func (d *Dir) Authority() Entry { return Entry{Name, d.file(Name, certSuffix), d.cert} }

// Issue creates a certificate and a key for each request.  It creates none if a name is not a valid
// file name, or is taken; in that case the error is [ErrExists].  With replace, it overwrites
// existing files.
func (d *Dir) Issue(replace bool, requests ...Request) ([]Entry, error) {
	place := os.Link
	if replace {
		place = os.Rename
	}
	a, err := d.signer()
	if err != nil {
		return nil, err
	}
	for _, r := range requests {
		if _, err := r.template(); err != nil {
			return nil, err
		}
		if err := checkName(r.Name); err != nil {
			return nil, err
		}
		if err := d.checkFree(r.Name); err != nil && !(replace && errors.Is(err, ErrExists)) {
			return nil, err
		}
	}
	var issued []Entry
	for _, r := range requests {
		c, key, err := a.Issue(r)
		if err == nil {
			err = d.add(r.Name, c, key, place)
		}
		if err != nil {
			return issued, err
		}
		issued = append(issued, Entry{r.Name, d.file(r.Name, certSuffix), c})
	}
	return issued, nil
}

// Renew reissues a certificate with the same names, uses and key, valid for lifetime from now.  Zero
// means the lifetime of the old certificate.  Only the first certificate of the file is replaced.
func (d *Dir) Renew(name string, lifetime time.Duration) (Entry, error) {
	if err := checkName(name); err != nil && name != Name {
		return Entry{}, err
	}
	a, err := d.signer()
	if err != nil {
		return Entry{}, err
	}
	file := d.file(name, certSuffix)
	stored, err := readPEMFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return Entry{}, fmt.Errorf("%w: %s", ErrUnknown, file)
	}
	if err != nil {
		return Entry{}, err
	}
	old := stored.certificate
	if err := old.CheckSignatureFrom(d.cert); err != nil {
		return Entry{}, fmt.Errorf("%s was not issued by this CA: %w", file, err)
	}
	if lifetime == 0 {
		lifetime = old.NotAfter.Sub(old.NotBefore) - slack
	}
	c, err := a.Renew(old, time.Now().Add(lifetime))
	if err != nil {
		return Entry{}, err
	}
	if name == Name {
		d.cert = c
	}
	return Entry{name, file, c}, stored.replaceCertificate(c)
}

// List returns the CA's certificate, followed by the issued ones sorted by name.
func (d *Dir) List() ([]Entry, error) {
	files, err := os.ReadDir(d.path)
	if err != nil {
		return nil, err
	}
	all := []Entry{d.Authority()}
	for _, f := range files {
		name, ok := strings.CutSuffix(f.Name(), certSuffix)
		if !ok || name == Name || checkName(name) != nil {
			continue
		}
		file := d.file(name, certSuffix)
		c, err := readCertificate(file)
		if errors.Is(err, errOnlyKey) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if c.CheckSignatureFrom(d.cert) == nil {
			all = append(all, Entry{name, file, c})
		}
	}
	return all, nil
}

// EndsSoon reports whether a certificate has expired, or has less than a third of its lifetime
// left.
func (e Entry) EndsSoon(now time.Time) bool {
	return e.Certificate.NotAfter.Sub(now) < e.Certificate.NotAfter.Sub(e.Certificate.NotBefore)/3
}

// Key is the file of the certificate's key.
func (e Entry) Key() string { return strings.TrimSuffix(e.File, certSuffix) + keySuffix }

func (d *Dir) file(name, suffix string) string { return filepath.Join(d.path, name+suffix) }

// signer reads the CA's key, which must be readable only by its owner.
func (d *Dir) signer() (*Authority, error) {
	file := d.file(Name, keySuffix)
	info, err := os.Stat(file)
	if err != nil {
		return nil, fmt.Errorf("key of the CA: %w", err)
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 && runtime.GOOS != "windows" { // Windows has no such modes
		return nil, fmt.Errorf("%s has mode %04o, so that others may use the CA: chmod 600 it, and think about who may have read it", file, mode)
	}
	text, err := textfile.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%s has no key in PEM", file)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	key, signs := parsed.(crypto.Signer)
	public, compares := d.cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	if !signs || !compares || !public.Equal(key.Public()) {
		return nil, fmt.Errorf("%s is not the key of %s", file, d.file(Name, certSuffix))
	}
	return &Authority{Certificate: d.cert, key: key}, nil
}

// checkName rejects invalid file names, and the name of the CA itself.
func checkName(name string) error {
	switch {
	case strings.EqualFold(name, Name): // some file systems are case-insensitive
		return fmt.Errorf("%q is the CA itself", name)
	case name == "" || strings.HasPrefix(name, ".") || strings.HasPrefix(name, "-") || strings.TrimSpace(name) != name ||
		strings.ContainsAny(name, `/\:*?"<>|`) || strings.ContainsFunc(name, unicode.IsControl):
		return fmt.Errorf("%q cannot be the name of a file", name)
	}
	return nil
}

// checkFree returns [ErrExists] if a certificate or a key with this name exists.
func (d *Dir) checkFree(name string) error {
	for _, suffix := range []string{certSuffix, keySuffix} {
		file := d.file(name, suffix)
		if _, err := os.Lstat(file); err == nil {
			return fmt.Errorf("%s %w", file, ErrExists)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// add writes a certificate and its key.  See [write] for place.
func (d *Dir) add(name string, c *x509.Certificate, key crypto.Signer, place func(from, to string) error) error {
	text, err := EncodeKey(key)
	if err != nil {
		return err
	}
	keyFile := d.file(name, keySuffix)
	if err := write(keyFile, text, 0o600, place); err != nil {
		return err
	}
	if err := write(d.file(name, certSuffix), EncodeCertificate(c), 0o644, place); err != nil {
		return errors.Join(err, os.Remove(keyFile)) // the key is useless without the certificate
	}
	return nil
}

// write creates a file atomically.  place moves the temporary file into position: os.Rename replaces
// an existing file, and os.Link fails if there is one.
func write(file string, text []byte, mode fs.FileMode, place func(from, to string) error) error {
	f, err := os.CreateTemp(filepath.Dir(file), ".new-*") // nobody else can read it
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // it is gone after os.Rename
	_, err = f.Write(text)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Chmod(f.Name(), mode); err != nil {
		return err
	}
	err = place(f.Name(), file)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s %w", file, ErrExists)
	}
	return err
}
