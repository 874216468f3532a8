package backups

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// A higher version with the right checksum is a newer backup, and with a wrong one a flipped bit.
func TestBackupOfNewerVersion(t *testing.T) {
	t.Parallel()
	var file bytes.Buffer
	if _, err := (&Backup{View: fsm.New().View()}).WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	damaged := file.Bytes()
	damaged[len(backupMagic)-1] = 3
	body := bytes.Clone(damaged[:len(damaged)-sha256.Size])
	sum := sha256.Sum256(body)
	for isNewer, b := range map[bool][]byte{false: damaged, true: append(body, sum[:]...)} {
		path := filepath.Join(t.TempDir(), "backup")
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(path); !errors.Is(err, ErrUnusable) || errors.Is(err, versions.ErrNewer) != isNewer {
			t.Errorf("got %v, want %v, as newer: %t", err, ErrUnusable, isNewer)
		}
	}
}
