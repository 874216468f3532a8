package auth

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func saveAs(t *testing.T, file, text string) string {
	t.Helper()
	if file == "" {
		file = filepath.Join(t.TempDir(), "secrets")
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// asUTF16 encodes ASCII text as Windows PowerShell does.
func asUTF16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

func TestSecretFileAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ file, given string }{
		{"\ufeffjoe:s3cret\r\n", "joe:s3cret"},
		{"\ufeffjoe:s3cret\r\n", "\ufeffjoe:s3cret"}, // a client that sends its file as it is
		{"ann:x\n\ufeffjoe:s3cret\n", "joe:s3cret"},
		{"ann:x\rjoe:s3cret\r", "joe:s3cret"},
		{asUTF16("joe:s3cret\r\n"), "joe:s3cret"},
		{"# J\xfcrgen left\njoe:s3cret", "joe:s3cret"},
		{"joe : s3cret", "joe:s3cret"},
		{"joe : s3cret", "joe : s3cret"},
		{"joe:pass #1", "joe:pass #1"},
	} {
		check := mustCheck(t)(SecretFile(saveAs(t, "", tt.file)))
		if got, err := connect(t, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 2}, check, tt.given); got != "joe" || err != nil {
			t.Errorf("file %q, secret %q: got the principal %q, %v; want joe", tt.file, tt.given, got, err)
		}
	}
}

func TestCommentsAreNoSecrets(t *testing.T) {
	t.Parallel()
	file := saveAs(t, "", "ann:a\n#\n  #joe:j\n")
	check := mustCheck(t)(SecretFile(file))
	wantReason(t, "ann", check(t.Context(), "ann:a"), "")
	for _, given := range []string{"#", "#joe:j", "joe:j"} {
		wantReason(t, given, check(t.Context(), given), "wrong secret")
	}
	saveAs(t, file, "#ann:a\n")
	for _, given := range []string{"ann:a", "#ann:a", ""} {
		wantReason(t, "all commented out: "+given, check(t.Context(), given), "only comments")
	}
}

func TestBadSecretFileNamesFileAndLine(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"# joe:hidden\n":           "only comments",
		"\n":                       "no secret",
		"a\nj\xfcrgen:hidden":      "line 2: not UTF-8",
		"a\n// hidden":             "line 2: looks like a comment",
		"a\n;joe:hidden":           "line 2: looks like a comment",
		"a\np1:hidden-hidden-long": "line 2: p1 cannot be a name",
	} {
		file := saveAs(t, "", text)
		_, err := SecretFile(file)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), file) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%q: got %v, want the file and %q, and no secret", text, err, want)
		}
	}
}

func TestTokensOfBothSecretsDuringRotation(t *testing.T) {
	t.Parallel()
	check := mustCheck(t)(SecretFile(saveAs(t, "", "joe:old-0123456789abcdef\njoe:new-0123456789abcdef\n")))
	for _, key := range []string{"old-0123456789abcdef", "new-0123456789abcdef"} {
		token, err := Signer{Name: "joe", Key: []byte(key)}.Token()
		if err != nil {
			t.Fatal(err)
		}
		wantReason(t, key, check(t.Context(), token), "")
	}
}

func TestPasswordFileAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	hash, err := newHash("x", 1)
	if err != nil {
		t.Fatal(err)
	}
	joe := map[string]any{"user": "joe", "password": "x"}
	for _, text := range []string{"\ufeffjoe:" + hash, asUTF16("joe:" + hash + "\r\n"), "# users\rjoe : " + hash + "\r"} {
		file := saveAs(t, "", text)
		p, err := NewPasswords(PasswordOptions{File: file})
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		wantReason(t, text, p.Check(t.Context(), joe), "")
		saveAs(t, file, "#joe:"+hash)
		wantReason(t, "the last user is commented out", p.Check(t.Context(), joe), "unknown")
	}
}

func TestEmptiedSecretFileIsLoggedOnce(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	file := saveAs(t, "", "ann:a")
	check := mustCheck(t)(SecretFileWithLogger(file, slog.New(slog.NewTextHandler(&log, nil))))
	for _, tt := range []struct{ text, reason, logged string }{
		{"", "", "the previous secrets stay valid"},
		{"#ann:a", "only comments", "every client is refused"},
		{"", "only comments", "every client is refused"}, // revoked secrets do not come back
	} {
		log.Reset()
		saveAs(t, file, tt.text)
		for range 2 {
			wantReason(t, tt.text, check(t.Context(), "ann:a"), tt.reason)
		}
		if strings.Count(log.String(), tt.logged) != 1 || !strings.Contains(log.String(), file) {
			t.Errorf("%q: logged %q, want %q once", tt.text, &log, tt.logged)
		}
	}
}

func TestNameWithoutSecretIsRefusedAtFirst(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"ann:hidden\nops:\n", "# users\nops : \n", "ann:hidden\n:"} {
		if _, err := SecretFile(saveAs(t, "", text)); err == nil || !strings.Contains(err.Error(), "line 2: a secret has nothing after its name") {
			t.Errorf("%q: got %v, want an error with the line", text, err)
		}
	}
	if _, err := Secret("ann:hidden", "ops:"); err == nil {
		t.Error("Secret takes a name without a secret")
	}
}

func TestNameWithoutSecretIsSkippedLater(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	file := saveAs(t, "", "ops:old\n")
	check := mustCheck(t)(SecretFileWithLogger(file, slog.New(slog.NewTextHandler(&log, nil))))
	saveAs(t, file, "ann:hidden\nops:\n")
	wantReason(t, "another line", check(t.Context(), "ann:hidden"), "")
	for _, given := range []string{"ops:", "\ufeffops:", "ops:old"} {
		wantReason(t, given, check(t.Context(), given), "wrong secret")
	}
	if got := log.String(); strings.Count(got, "WARN") != 1 || !strings.Contains(got, "lines=[2]") || strings.Contains(got, "hidden") {
		t.Errorf("logged %q, want one warning with the line", got)
	}
	saveAs(t, file, "ann:\n")
	for _, given := range []string{"ann:", "ann:hidden"} {
		wantReason(t, given, check(t.Context(), given), "no line has a secret")
	}
}

func TestFilesOfUsersHaveALimit(t *testing.T) {
	t.Parallel()
	const limit, first = 8 << 20, "ann:a\n"
	largest := first + strings.Repeat("#", limit-len(first))
	file := saveAs(t, "", largest)
	check := mustCheck(t)(SecretFile(file))
	saveAs(t, file, "joe"+largest)
	wantReason(t, "the previous secret", check(t.Context(), "ann:a"), "")
	_, ofSecrets := SecretFile(file)
	_, ofPasswords := NewPasswords(PasswordOptions{File: file})
	for _, err := range []error{ofSecrets, ofPasswords} {
		if err == nil || !strings.Contains(err.Error(), "more than 8 MiB") {
			t.Errorf("got %v, want the limit", err)
		}
	}
}
