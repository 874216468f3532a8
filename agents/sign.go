package agents

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/agents/internal/sandbox"
	"github.com/pyro-cluster/pyro-cluster/agents/internal/wasm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// A signed module is still a module: it ends with a custom section, which engines ignore
// (WebAssembly core specification, 5.5.3).  The section has a signature as JSON.
const (
	signatureSection = "pyro-cluster.signature"
	signatureName    = string(rune(len(signatureSection))) + signatureSection // the length-prefixed name that begins the section
)

// signature names the signer of a module and the permissions that it grants.
type signature struct {
	Signer    string   `json:"signer"`
	May       []string `json:"may"`
	Signature []byte   `json:"signature"` // covers the other fields, and the module before the section
}

// signed returns the bytes that are signed.
func (s signature) signed(module []byte) []byte {
	s.Signature = nil
	about, _ := json.Marshal(s) // cannot fail: it has only strings
	hash := sha256.Sum256(module)
	return fmt.Appendf(nil, "pyro-cluster agent\n%s\n%x", about, hash)
}

// Sign returns a signed module, which hosts accept if they know the key.  may lists its
// permissions, such as "call:stock.*".  An existing signature is replaced.
func Sign(module []byte, key Key, may ...string) ([]byte, error) {
	if err := permissions(may).check(); err != nil {
		return nil, err
	}
	module, _, err := cutSignature(module)
	if err != nil {
		return nil, err
	}
	s := signature{Signer: key.Name, May: may}
	s.Signature = ed25519.Sign(key.private, s.signed(module))
	text, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	return wasm.AppendSection(bytes.Clone(module), wasm.CustomSection, append([]byte(signatureName), text...)), nil
}

// cutSignature splits a module into the rest and its signature section, which is nil if there is
// none.
func cutSignature(module []byte) (rest, section []byte, err error) {
	sections, err := wasm.Sections(module)
	if err != nil {
		return nil, nil, fmt.Errorf("agents: %w", err)
	}
	if n := len(sections); n > 0 && sections[n-1].ID == wasm.CustomSection {
		if text, ok := bytes.CutPrefix(sections[n-1].Body, []byte(signatureName)); ok {
			return module[:sections[n-1].Offset], text, nil
		}
	}
	return module, nil, nil
}

// grant is the verified signer of a module, with its permissions.
type grant struct {
	signer string
	may    permissions
}

// check compares the grant with the entry of an agent, which others may have written.
func (g *grant) check(r *record) error {
	if g.signer != r.Signer {
		return &sandbox.Stop{Reason: fmt.Sprintf("its entry names the signer %q, and the module %q", r.Signer, g.signer)}
	}
	return nil
}

// IsSigned reports whether a module has a signature.  It does not verify it.
func IsSigned(module []byte) bool {
	_, section, err := cutSignature(module)
	return err == nil && section != nil
}

// Signers are the public keys whose modules a host accepts, by name.
type Signers map[string]ed25519.PublicKey

// open verifies the signature of a module, and returns its grant.
func (s Signers) open(module []byte) (*grant, error) {
	rest, section, err := cutSignature(module)
	if err != nil {
		return nil, err
	}
	if section == nil {
		return nil, errors.New("agents: the module is not signed")
	}
	var sig signature
	if err := json.Unmarshal(section, &sig); err != nil {
		return nil, fmt.Errorf("agents: the signature of the module cannot be read: %w", err)
	}
	key, known := s[sig.Signer]
	if !known {
		return nil, fmt.Errorf("agents: the module is signed by %q, whom this host does not know", sig.Signer)
	}
	if !ed25519.Verify(key, sig.signed(rest), sig.Signature) {
		return nil, fmt.Errorf("agents: the signature of the module is not by the key of %q, or the module was changed", sig.Signer)
	}
	return &grant{sig.Signer, sig.May}, nil
}

// permissions are patterns of the methods that may be called, such as "call:stock.*".  A star
// matches any text, dots included.
type permissions []string

func (p permissions) check() error {
	for _, one := range p {
		if name, ok := strings.CutPrefix(one, callPermission); !ok || !strings.ContainsAny(name, ".*") {
			return fmt.Errorf("agents: an agent may only call objects: got the permission %q, want call:NAME.METHOD, or call:NAME.*", one)
		}
	}
	return nil
}

const callPermission = "call:"

func (p permissions) allow(object, method string) bool {
	return slices.ContainsFunc(p, func(one string) bool { return acl.Matches(one, callPermission+object+"."+method) })
}

func checkName(name string) error {
	if name == "" || len(name) > 100 || strings.ContainsFunc(name, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) }) {
		return fmt.Errorf("agents: the name of a signer is %q, want up to 100 bytes without spaces", name)
	}
	return nil
}

// Key is the private key of a signer.
type Key struct {
	Name    string // name by which hosts know the key
	private ed25519.PrivateKey
}

// NewKey generates an Ed25519 key.
func NewKey(signer string) (Key, error) {
	if err := checkName(signer); err != nil {
		return Key{}, err
	}
	_, private, err := ed25519.GenerateKey(rand.Reader)
	return Key{signer, private}, err
}

// Line returns the name and the public key as a line for [ParseSigners].
func (k Key) Line() string {
	return k.Name + " " + base64.StdEncoding.EncodeToString(k.private.Public().(ed25519.PublicKey)) + "\n"
}

// MarshalText returns the content of a key file: the name, and the private key as PEM.  PEM parsers
// ignore the name.
func (k Key) MarshalText() ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(k.private)
	if err != nil {
		return nil, err
	}
	return append([]byte(k.Name+"\n"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})...), nil
}

// UnmarshalText reads what MarshalText returns.
func (k *Key) UnmarshalText(text []byte) error {
	text, err := textfile.NormalizePEM(text)
	if err != nil {
		return fmt.Errorf("agents: read the private key: %w", err)
	}
	lines, _, err := textfile.Lines(text)
	if err != nil {
		return fmt.Errorf("agents: read the private key: %w", err)
	}
	block, _ := pem.Decode(text)
	if block == nil || strings.HasPrefix(lines[0].Text, "-----BEGIN") {
		return errors.New("agents: this is no private key: want a name, and a key as PEM")
	}
	name := lines[0].Text
	if err := checkName(name); err != nil {
		return err
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return fmt.Errorf("agents: read the private key: %w", err)
	}
	private, ok := key.(ed25519.PrivateKey)
	if !ok {
		return errors.New("agents: the private key is not one for Ed25519")
	}
	*k = Key{name, private}
	return nil
}

// ParseSigners reads lines with a name and a public key each.  Blank lines and comments, which
// begin with #, are skipped.
func ParseSigners(text string) (Signers, error) {
	lines, _, err := textfile.Lines([]byte(text))
	if err != nil {
		return nil, fmt.Errorf("agents: %w", err)
	}
	signers := make(Signers)
	for _, line := range lines {
		fields := strings.Fields(line.Text)
		if len(fields) > 2 && strings.HasPrefix(fields[2], "#") {
			fields = fields[:2]
		}
		if len(fields) != 2 {
			return nil, fmt.Errorf("agents: line %d has %d words, want a name and a key", line.Number, len(fields))
		}
		key, err := base64.StdEncoding.DecodeString(fields[1])
		if err != nil || len(key) != ed25519.PublicKeySize {
			return nil, fmt.Errorf("agents: line %d has no public key", line.Number)
		}
		if signers[fields[0]] != nil {
			return nil, fmt.Errorf("agents: line %d names %s again", line.Number, fields[0])
		}
		signers[fields[0]] = key
	}
	return signers, nil
}
