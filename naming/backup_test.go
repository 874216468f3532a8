package naming

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

// backupChunk is the size of the parts in which the name server sends a backup.
const backupChunk = 256 << 10

// written is a backup that fails after its bytes if err is not nil.
type written struct {
	bytes []byte
	err   error
}

func (b written) WriteTo(w io.Writer) (int64, error) {
	for part := range bytes.SplitSeq(b.bytes, []byte("\n")) {
		if _, err := w.Write(append(bytes.Clone(part), '\n')); err != nil {
			return 0, err
		}
	}
	return 0, b.err
}

func TestBackup(t *testing.T) {
	t.Parallel()
	large := bytes.Repeat([]byte("many bytes in a line\n"), 3*backupChunk/20)
	for _, serializer := range []string{"serpent", "marshal", "msgpack"} { // json has no bytes
		a := &namingtest.Admin{BackupData: written{bytes: large}}
		c := newClient(t, ClientOptions{Proxy: core.ProxyOptions{Serializer: serializer}}, startAdmin(t, a))
		var got bytes.Buffer
		if err := c.Backup(t.Context(), &got, true); err != nil || !bytes.Equal(got.Bytes(), append(large, '\n')) {
			t.Errorf("%s: got %d bytes, %v, want %d", serializer, got.Len(), err, len(large)+1)
		}
	}
}

func TestBackupFails(t *testing.T) {
	t.Parallel()
	a := &namingtest.Admin{BackupData: written{[]byte("a part"), errors.New("disk on fire")}}
	c := newClient(t, ClientOptions{}, startAdmin(t, a))
	namingtest.CheckException(t, Backup(t.Context(), c, io.Discard, false), python.RuntimeError, "disk on fire")

	full := errors.New("no room")
	a.BackupData = written{bytes: bytes.Repeat([]byte("line\n"), backupChunk)}
	if err := Backup(t.Context(), c, fullDisk{full}, false); err != full {
		t.Errorf("got %v, want %v", err, full)
	}
}

type fullDisk struct{ err error }

func (d fullDisk) Write([]byte) (int, error) { return 0, d.err }
