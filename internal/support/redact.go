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

// Removed is in place of a secret.
const Removed = "[removed]"

// secretWords are parts of the names of settings whose values are secrets.
const secretWords = `secret|password|passwd|passphrase|token|handshake|credential|hmac|api[_-]?key|private[_-]?key|cookie|authorization|ticket`

// secrets are texts that look like secrets, and what stays of them.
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

// Redactor takes out of texts what must not leave a cluster.
type Redactor struct {
	known   *strings.Replacer // secrets
	names   map[string]string // what stands for each name; nil leaves them
	phrases *strings.Replacer // names that are no single words
}

// NewRedactor returns a Redactor that knows some secrets.  Others it finds by what they look like, or
// what stands before them.
func NewRedactor(known []string) *Redactor {
	var pairs []string
	add := func(secret string) {
		if len(secret) >= 4 { // a shorter one would take half of the text with it
			pairs = append(pairs, secret, Removed)
		}
	}
	for _, secret := range known {
		add(secret)
		if _, own, named := strings.Cut(secret, ":"); named { // the name in front is none
			add(own)
		}
	}
	return &Redactor{known: strings.NewReplacer(pairs...)}
}

// HideNames makes c replace names.  The same name gets the same substitute everywhere in a bundle, and
// another one in the next.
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

// word is what a name mostly is.  Words are looked up as wholes, so that the name "a" does not
// spoil all texts.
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
		if hidden, ok := c.names[strings.TrimRight(w, ".")]; ok { // at the end of a sentence
			return hidden
		}
		return w
	})
}
