package gateway

import (
	"encoding/binary"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
)

func inUTF16(text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		b = binary.LittleEndian.AppendUint16(b, unit)
	}
	return string(b)
}

// TestBodies: a body gives the call that its author meant, or an error, and never a call without
// its arguments.
func TestBodies(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	const (
		form  = "application/x-www-form-urlencoded"
		order = `{"args": ["é=1&%", 1]}`
		pen   = `"é=1&% "`
	)
	for _, c := range []struct {
		name, method, media, body string
		status                    int
		want                      string // part of the answer
	}{
		{"curl -d without a Content-Type", "POST", form, order, 200, pen},
		{"the same from a file of Notepad", "POST", form, "\ufeff\r\n " + order + "\r\n", 200, pen},
		{"the same from a file of PowerShell", "POST", form, inUTF16(order), 200, pen},
		{"no Content-Type at all", "POST", "", order, 200, pen},
		{"byte order mark", "POST", jsonBody, "\ufeff" + order, 200, pen},
		{"UTF-16", "POST", jsonBody + "; charset=utf-16", inUTF16(order + "\r\n"), 200, pen},
		{"GET with a body", "GET", jsonBody, order, 200, pen},
		{"a form from a file", "POST", form, "\ufeffcount=1&name=pen\r\n", 200, `"pen "`},
		{"an empty field of a form", "POST", form, "count=1&name=pen&note=", 200, `"pen "`},
		{"Latin-1", "POST", jsonBody, "{\n\"args\": [\"\xe9\", 1]}", 400, "line 2: not UTF-8"},
		{"broken JSON as a form", "POST", form, `{"args": [`, 400, "json"},
		{"a bare list as a form", "POST", form, `["pen", 1]`, 400, `want {"args"`},
		{"the quotes that cmd.exe leaves", "POST", form, `'{args: [a=b, 1]}'`, 400, "quotes"},
		{"a bare value as a form", "POST", form, "pen", 400, "name=value"},
		{"an unknown key without a value", "POST", jsonBody, `{"name": null}`, 400, `want {"args"`},
		{"args twice", "POST", jsonBody, `{"args": ["pen", 1], "args": []}`, 400, "twice"},
		{"another type", "POST", "text/plain", order, 415, "Content-Type"},
	} {
		if status, got := w.ask(t, c.method, "http.shop/order", c.body, "Content-Type", c.media); status != c.status || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %d %s, want %d %s", c.name, status, got, c.status, c.want)
		}
	}
}

// TestParameters: the expected values are those of Python's urllib.parse.parse_qs.
func TestParameters(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	for text, want := range map[string]string{
		"a;b": "a;b", "100%": "100%", "%zz%41%4": "%zzA%4", "%%41": "%A", "a+b%2B": "a b+", "a=b": "a=b", "%C3%a9": "é", "x&&flag": "x",
	} {
		if status, got := w.get(t, "http.shop/order?$format=text&count=1&name="+text); status != http.StatusOK || got != want+" " {
			t.Errorf("%s: got %d %q, want %q", text, status, got, want+" ")
		}
	}
	if status, got := w.get(t, "http.shop/order?count=1&name=%E9"); status != http.StatusBadRequest || !strings.Contains(got, "UTF-8") {
		t.Errorf("Latin-1: got %d %s, want 400 that names the encoding", status, got)
	}
}

// TestParametersRoundTrip: whatever a client escapes arrives unchanged.
func TestParametersRoundTrip(t *testing.T) {
	t.Parallel()
	random, letters := rand.New(rand.NewPCG(1, 2)), []rune("a4F%+&=; é\n€")
	word := func() string {
		runes := make([]rune, 1+random.IntN(8))
		for i := range runes {
			runes[i] = letters[random.IntN(len(letters))]
		}
		return string(runes)
	}
	for range 1000 {
		name, values := word(), []string{word(), word()}
		query := url.Values{name: values}.Encode()
		var c request
		if err := c.readQuery(query); err != nil || len(c.texts) != 1 || !slices.Equal(c.texts[name], values) {
			t.Fatalf("%s: got %q, %v, want %q: %q", query, c.texts, err, name, values)
		}
	}
}

func TestJSONWinsATieWithText(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]format{
		"text/plain, application/json, application/*+json, */*": asJSON, // Spring
		"text/plain, */*":                     asJSON,
		"text/plain":                          asText,
		"text/plain, */*; q=0.01":             asText, // jQuery
		"text/event-stream, application/json": asEvents,
		"text/csv, */*":                       asCSV,
	} {
		if got := accepted(header); got != want {
			t.Errorf("%q: got %q, want %q", header, formats[got].name, formats[want].name)
		}
	}
}
