package support

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
)

// Removed replaces a secret.
const Removed = "[removed]"

// secretWords are parts of the names of settings whose values are secrets.
const secretWords = `secret|password|passwd|passphrase|token|handshake|credential|hmac|api[_-]?key|private[_-]?key|cookie|authorization|ticket`

// secrets lists patterns that look like secrets, each with its replacement.
var secrets = []struct {
	pattern *regexp.Regexp
	stays   string
}{
	{regexp.MustCompile(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\z)`), Removed},
	{regexp.MustCompile(`(://)[^\s/"']+@`), "${1}" + Removed + "@"}, // user and password in a URL
	{regexp.MustCompile(`(?i)\b(bearer|basic|digest)\s+[a-z0-9._~+/=:%-]{6,}`), "${1} " + Removed},
	{regexp.MustCompile(`\beyJ[\w-]+\.[\w-]+\.[\w-]*`), Removed}, // a JSON web token
	{regexp.MustCompile(`(?i)([\w.-]*(?:` + secretWords + `)[\w.-]*\\?["']?\s*[=:]\s*)(?:\\"(?:[^"\\]|\\[^"])*\\"|"(?:[^"\\]|\\.)*"|'[^']*'|[^\s,;&}\])"']+)`), "${1}" + Removed},
}

// Redactor removes secrets, and optionally names, from text that leaves a cluster.
type Redactor struct {
	known   *strings.Replacer // removes the known secrets
	names   map[string]string // pseudonym of each name; nil keeps the names
	phrases *strings.Replacer // names that are not single words
}

// NewRedactor returns a Redactor for some known secrets.  It recognizes others by their form, or by the
// key in front of them.
func NewRedactor(known []string) *Redactor {
	var pairs []string
	add := func(secret string) {
		if len(secret) >= 4 { // a shorter one would match all over the text
			pairs = append(pairs, secret, Removed)
		}
	}
	for _, secret := range known {
		add(secret)
		if _, own, named := strings.Cut(secret, ":"); named { // the name in front is no secret
			add(own)
		}
	}
	return &Redactor{known: strings.NewReplacer(pairs...)}
}

// HideNames makes c replace names by pseudonyms, which are stable within one Redactor and differ
// between two.
func (c *Redactor) HideNames(names []string) {
	key := make([]byte, 32)
	rand.Read(key)
	c.names = make(map[string]string, len(names))
	var pairs []string
	slices.SortFunc(names, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // a name may be a part of another one
	for _, name := range names {
		if name == "" || strings.HasPrefix(name, "Pyro.") {
			continue
		}
		h := hmac.New(sha256.New, key)
		h.Write([]byte(name))
		c.names[name] = "name-" + hex.EncodeToString(h.Sum(nil)[:5])
		if word.FindString(name) != name {
			pairs = append(pairs, name, c.names[name])
		}
	}
	c.phrases = strings.NewReplacer(pairs...)
}

// word matches a typical name.  Only whole words are replaced, so that the name "a" does not garble the
// text.
var word = regexp.MustCompile(`[\p{L}\p{N}_.$-]+`)

// Redact returns a text without secrets, and without names if they are to be hidden.
func (c *Redactor) Redact(text string) string {
	text = c.known.Replace(text)
	for _, s := range secrets {
		text = s.pattern.ReplaceAllString(text, s.stays)
	}
	if c.names == nil {
		return text
	}
	return word.ReplaceAllStringFunc(c.phrases.Replace(text), func(w string) string {
		if hidden, ok := c.names[w]; ok {
			return hidden
		}
		if hidden, ok := c.names[strings.TrimRight(w, ".")]; ok { // the name may end a sentence
			return hidden
		}
		return w
	})
}
