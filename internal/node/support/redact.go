package support

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// Removed replaces a secret.
const Removed = "[removed]"

// secretWords are parts of the names of settings whose values are secrets.
const secretWords = `secret|password|passwd|passphrase|token|handshake|credential|hmac|api[_-]?key|private[_-]?key|gateway[_-]?key|(?:\$|%24)key|cookie|authorization|ticket`

// The parts of the patterns for a setting and its value.
const (
	secretKey     = `[\w.-]*(?:` + secretWords + `)[\w.-]*`
	doubleQuoted  = `"(?:[^"\\]|\\.)*"`
	singleQuoted  = `'(?:[^'\\]|\\.)*'|'[^']*'`
	escapedQuoted = `\\"(?:[^"\\]|\\[^"])*\\"`     // a string within a string
	bytesPrefix   = `(?:bytearray\(b|[bru]{1,2})?` // Python writes b'...'
	quotedValue   = bytesPrefix + `(?:` + escapedQuoted + `|` + doubleQuoted + `|` + singleQuoted + `)`
	bareCharacter = `[^\s,;&}\])"']`
	listValue     = `\[(?:` + quotedValue + `|[^\]\n])*\]` + bareCharacter + `*`
	tupleOrCall   = `\w*\((?:` + quotedValue + `|[^)\n])*\)`
	dictValue     = `\{(?:` + quotedValue + `|[^}\n])*\}`
	secretValue   = `(?:` + quotedValue + `|` + listValue + `|` + tupleOrCall + `|` + dictValue + `|` + bareCharacter + `+)`
	assignment    = secretKey + `\\?["']?\s*[=:]\s*`
)

// secrets are patterns whose first group looks like a secret.
var secrets = []*regexp.Regexp{
	regexp.MustCompile(`(?s)(-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\z))`),
	regexp.MustCompile(`://([^\s/"']+)@`), // user and password in a URL
	regexp.MustCompile(`(?i)\b(?:bearer|basic|digest)\s+([a-z0-9._~+/=:%-]{6,})`),
	regexp.MustCompile(`\b(eyJ[\w-]+\.[\w-]+\.[\w-]*)`), // a JSON web token
	regexp.MustCompile(`(?i)authorization(?::[ \t]*[\w-]+|=token)[ \t]+(\w+=` + quotedValue + `|` + secretValue + `)`),
	regexp.MustCompile(`(?i)` + assignment + `(` + secretValue + `)`),
	// A backslash escapes a quote in Python, but not in a shell.
	regexp.MustCompile(`(?i)` + assignment + `('[^']*')`),
	// A header as a pair.
	regexp.MustCompile(`(?i)\(b?["']` + secretKey + `["'], *(` + quotedValue + `)`),
	// A flag, but none such as --secret-file, which the node's own advice mentions.
	regexp.MustCompile(`(?i)--[\w-]*(?:` + secretWords + `) +(` + secretValue + `)`),
}

// removeSecrets lets each pattern see the original text.  Otherwise one could remove the key by
// which another recognizes a secret.
func removeSecrets(text string) string {
	type span struct{ start, end int }
	var found []span
	for _, pattern := range secrets {
		for _, match := range pattern.FindAllStringSubmatchIndex(text, -1) {
			found = append(found, span{match[2], match[3]})
		}
	}
	slices.SortFunc(found, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	var kept strings.Builder
	done := 0
	for _, s := range found {
		if s.start >= done {
			kept.WriteString(text[done:s.start] + Removed)
		}
		done = max(done, s.end)
	}
	return kept.String() + text[done:]
}

// Redactor removes secrets, and optionally names, from text that leaves a cluster.
type Redactor struct {
	known    *strings.Replacer // removes the known secrets
	names    map[string]string // pseudonym of each name; nil keeps the names
	phrases  *strings.Replacer // names that are not single words
	maxParts int               // most parts between dots that a name has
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
		c.maxParts = max(c.maxParts, strings.Count(name, ".")+1)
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
	text = removeSecrets(c.known.Replace(text))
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
		return c.hideParts(w)
	})
}

// hideParts replaces the names within a word with dots, such as "bank" in "bank.close".
func (c *Redactor) hideParts(w string) string {
	var done []string
	for parts := strings.Split(w, "."); len(parts) > 0; {
		text, used := c.hideFirst(parts)
		done = append(done, text)
		parts = parts[used:]
	}
	return strings.Join(done, ".")
}

// hideFirst returns the pseudonym of the longest name that parts begin with, or else the first part.
func (c *Redactor) hideFirst(parts []string) (text string, used int) {
	for n := min(len(parts), c.maxParts); n > 0; n-- {
		name := strings.Join(parts[:n], ".")
		hidden, isName := c.names[name]
		if isName && strings.ContainsFunc(name, unicode.IsLetter) { // The name "1" must not garble addresses.
			return hidden, n
		}
	}
	return parts[0], 1
}

var (
	jsonString = regexp.MustCompile(doubleQuoted)
	// jsonSecret matches a secret's key with a string, a number or a flat list.
	jsonSecret = regexp.MustCompile(`(?i)(` + secretKey + `"\s*:\s*)(?:` + doubleQuoted + `|-?\d[\d.e+-]*|\[(?:` + doubleQuoted + `|[^\[\]"])*\])`)
)

// UserLogs is the directory of a bundle with the files that the user has added.
const UserLogs = "logs/"

// RedactFile is [Redactor.Redact] for a file of a bundle.  It redacts the bundle's own JSON
// value by value, so that the file stays valid.  A user's log may have a secret in any shape, and
// so counts as text.
func (c *Redactor) RedactFile(name string, data []byte) []byte {
	if strings.HasSuffix(name, ".pprof") { // A profile contains only function names.
		return data
	}
	isOwnJSON := strings.HasSuffix(name, ".json") && !strings.HasPrefix(name, UserLogs)
	if !isOwnJSON || !json.Valid(data) {
		return []byte(c.Redact(string(data)))
	}
	data = jsonSecret.ReplaceAll(data, []byte(`${1}"`+Removed+`"`))
	return jsonString.ReplaceAllFunc(data, func(quoted []byte) []byte {
		var text string
		_ = json.Unmarshal(quoted, &text)           // The whole file is valid.
		redacted, _ := json.Marshal(c.Redact(text)) // Strings always encode.
		return redacted
	})
}
