package repocheck

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestSocketErrors finds comparisons that compile for Windows, and are never true there.
func TestSocketErrors(t *testing.T) {
	t.Parallel()
	constant := regexp.MustCompile(`syscall\.E(CONN|ADDR|HOST|NET|AFNOSUPPORT|NOBUFS|TIMEDOUT)\w*`)
	notForWindows := regexp.MustCompile(`_(linux|darwin|unix)\.go$`)
	const eachFile = `{{range .GoFiles}}{{$.ImportPath}}/{{println .}}{{end}}`
	for _, line := range list(t, "-find", "-f", eachFile, "./...") {
		file := strings.TrimPrefix(line, module)
		if matches("internal/base/sys/sockerr/... internal/testutil/...", file) || notForWindows.MatchString(file) {
			continue
		}
		source, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		if found := constant.Find(source); found != nil {
			t.Errorf("%s has %s, which no socket returns on Windows: use internal/base/sys/sockerr", file, found)
		}
	}
}
