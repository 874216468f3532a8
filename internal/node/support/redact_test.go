package support

import (
	"strings"
	"testing"
)

func TestSecretsAreRemoved(t *testing.T) {
	t.Parallel()
	c := NewRedactor([]string{"joe:geheim-2", "fromthefile"})
	for _, tt := range []struct{ name, text, want string }{
		{"nothing", "bank.deposit took 5 ms at 10.0.0.1:9090\n", "bank.deposit took 5 ms at 10.0.0.1:9090\n"},
		{"a URL", "http://ann:geheim@collector:4318/x", "http://[removed]@collector:4318/x"},
		{"a token in a URL", "get https://geheim@h/ and http://h/a@b", "get https://[removed]@h/ and http://h/a@b"},
		{"an @ in a password", "amqp://a:b@geheim@h:1", "amqp://[removed]@h:1"},
		{"a URI of Pyro", "PYRO:obj_1@h:7000", "PYRO:obj_1@h:7000"},
		{"a header", "Authorization: Bearer geheim.geheim", "Authorization: [removed] [removed]"},
		{"a bearer", "sent bearer geheim1234 to h", "sent bearer [removed] to h"},
		{"a log line", `level=INFO handshake=geheim secret="ge heim" peer=h`, `level=INFO handshake=[removed] secret=[removed] peer=h`},
		{"a JSON log line", `{"msg":"x","password":"ge\"heim","peer":"h"}`, `{"msg":"x","password":[removed],"peer":"h"}`},
		{"YAML", "hmac-key: geheim\nport: 1\n", "hmac-key: [removed]\nport: 1\n"},
		{"a variable", "PCLUSTER_API_KEY=geheim ls", "PCLUSTER_API_KEY=[removed] ls"},
		{"a key", "a\n-----BEGIN EC PRIVATE KEY-----\ngeheim\n-----END EC PRIVATE KEY-----\nb", "a\n[removed]\nb"},
		{"a key that is cut off", "a\n-----BEGIN PRIVATE KEY-----\ngeheim\ngeheim", "a\n[removed]"},
		{"a web token", "got eyJhbGciOi.eyJzdWIiOi.c2ln_geheim", "got [removed]"},
		{"the gateway's key", "GET /a?$key=geheim&x=1 /a?%24key=geheim", "GET /a?$key=[removed]&x=1 /a?%24key=[removed]"},
		{"the gateway's header", "X-Pyro-Gateway-Key: geheim", "X-Pyro-Gateway-Key: [removed]"},
		{"another scheme", "Authorization: Token geheim\nok", "Authorization: [removed] [removed]\nok"},
		{"bytes", `{'password': b'ge\'geheim', 'token': bytearray(b"geheim")}`, "{'password': [removed], 'token': [removed])}"},
		{"a list of header values", `{"X-Pyro-Gateway-Key":["geheim"]}`, `{"X-Pyro-Gateway-Key":[removed]}`},
		{"known secrets", "hello fromthefile and joe:geheim-2 and geheim-2", "hello [removed] and [removed] and [removed]"},
	} {
		got := c.Redact(tt.text)
		if got != tt.want || strings.Contains(got, "geheim") {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
		if again := c.Redact(got); strings.Contains(again, "geheim") {
			t.Errorf("%s, twice: got %q", tt.name, again)
		}
	}
}

func TestNoFormKeepsItsSecret(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`password='C:\dir\' token='geheim'`,
		"authorization: failed password: geheim",
		"authorization: denied token = geheim",
		"handshake=('joe', 'geheim')",
		"handshake={'user': 'joe', 'key': 'geheim'}",
		"password=SecretStr('geheim')",
		"[(b'x-pyro-gateway-key', b'geheim')]",
		"pyro5-httpgateway --gatewaykey geheim",
	} {
		if got := NewRedactor(nil).Redact(text + "\nnext line"); strings.Contains(got, "geheim") || !strings.HasSuffix(got, "\nnext line") {
			t.Errorf("%s: got %q", text, got)
		}
	}
}

func TestNamesAreHidden(t *testing.T) {
	t.Parallel()
	c := NewRedactor(nil)
	c.HideNames([]string{"a", "bank", "bank.till", "two words", "prices.>", "Pyro.NameServer", ""})
	bank, till := c.Redact("bank"), c.Redact("bank.till")
	if !strings.HasPrefix(bank, "name-") || bank == till {
		t.Fatalf("got %q and %q, want a substitute for each", bank, till)
	}
	for text, want := range map[string]string{
		"call bank.till at PYRO:bank@h:1, a member of bank.":     "call " + till + " at PYRO:" + bank + "@h:1, " + c.Redact("a") + " member of " + bank,
		"call:bank.close and bank.till.open in $replicated.bank": "call:" + bank + ".close and " + till + ".open in $replicated." + bank,
		`{"bank":1}`:                         `{"` + bank + `":1}`,
		"banks are at Pyro.NameServer":       "banks are at Pyro.NameServer",
		"group:bank two words and prices.> ": "group:" + bank + " " + c.Redact("two words") + " and " + c.Redact("prices.>") + " ",
	} {
		if got := c.Redact(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	if other := NewRedactor(nil); true {
		other.HideNames([]string{"bank"})
		if other.Redact("bank") == bank {
			t.Error("two bundles have the same substitute, so that names could be guessed from it")
		}
	}
}

func TestTail(t *testing.T) {
	t.Parallel()
	var tail Tail
	line := strings.Repeat("x", 999) + "\n"
	for range 5 * tailBytes / len(line) {
		tail.Write([]byte(line))
	}
	tail.Write([]byte("last\n"))
	got := string(tail.Bytes())
	if len(got) > tailBytes || len(got) < tailBytes-len(line) || !strings.HasPrefix(got, line) || !strings.HasSuffix(got, "\nlast\n") {
		t.Errorf("got %d bytes, %.10q ... %q, want the last lines", len(got), got, got[len(got)-10:])
	}
	if cap(tail.text) > 5*tailBytes {
		t.Errorf("it holds %d bytes", cap(tail.text))
	}
}

func TestJSONStaysValid(t *testing.T) {
	t.Parallel()
	const text = `{"tokens": {"alive": 1}, "password": "ge\"heim", "secrets": ["a]"], "token": 12, "why": "token=a\nb", "cut": "secret:"}`
	const want = `{"tokens": {"alive": 1}, "password": "[removed]", "secrets": "[removed]", "token": "[removed]", "why": "token=[removed]\nb", "cut": "secret:"}`
	if got := NewRedactor(nil).RedactFile("a.json", []byte(text)); string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestNestedSecretInUserLog(t *testing.T) {
	t.Parallel()
	const text = `{"credentials": {"key": "tiger"}}`
	if got := NewRedactor(nil).RedactFile(UserLogs+"a.json", []byte(text)); strings.Contains(string(got), "tiger") {
		t.Errorf("got %s", got)
	}
}
