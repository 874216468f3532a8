package env

import "strings"

// redacted stands in for credentials, as in [net/url.URL.Redacted].
const redacted = "xxxxx"

// RedactURL hides the parts of a URL that may be credentials: the password, a user name without a
// password (an API token), and the query.  It works on the text, because a URL that does not parse
// has a password, too.
func RedactURL(text string) string {
	scheme, rest := "", text
	if i := strings.Index(text, "://"); i >= 0 {
		scheme, rest = text[:i+len("://")], text[i+len("://"):]
	}
	userinfo := ""
	if at := strings.LastIndexByte(rest, '@'); at >= 0 {
		userinfo = redacted + "@"
		if user, _, ok := strings.Cut(rest[:at], ":"); ok && !strings.ContainsAny(user, "/?") {
			userinfo = user + ":" + userinfo
		}
		rest = rest[at+1:]
	}
	if before, _, ok := strings.Cut(rest, "?"); ok {
		rest = before + "?" + redacted
	}
	return scheme + userinfo + rest
}

// urlFlag is a flag whose value may hold credentials.  Whatever prints flags gets it redacted.
type urlFlag struct{ value *string }

func (f urlFlag) String() string {
	if f.value == nil { // the zero value, which pflag makes to find the default
		return ""
	}
	return RedactURL(*f.value)
}

func (f urlFlag) Set(s string) error {
	*f.value = s
	return nil
}

func (urlFlag) Type() string { return "string" }
