package backups

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestStream(t *testing.T) {
	t.Parallel()
	stream := func(backup []byte, chunk int) (Info, error) {
		var out bytes.Buffer
		info, err := Stream(&out, func(w io.Writer) error {
			for part := range slices.Chunk(backup, chunk) {
				if _, err := w.Write(part); err != nil {
					return err
				}
			}
			return nil
		})
		if !bytes.Equal(out.Bytes(), backup) {
			t.Errorf("got %d other bytes than the %d that were written", out.Len(), len(backup))
		}
		return info, err
	}
	v, _ := smallView(t)
	events := make([]byte, 2*tailBytes+1<<20) // random, so that compression leaves more than the tail
	rand.NewChaCha8([32]byte{}).Read(events)
	var large bytes.Buffer
	if _, err := (&Backup{View: v, Events: &oneEvent{bytes: events}}).WriteTo(&large); err != nil {
		t.Fatal(err)
	}
	small := smallBackup(t, true)
	for chunk, backup := range map[int][]byte{7: small, 256 << 10: large.Bytes()} {
		info, err := stream(backup, chunk)
		if err != nil || info.Size != int64(len(backup)) || len(info.Lost) != 1 || info.Lost[0] != lost {
			t.Errorf("%d bytes: got %+v, %v", len(backup), info, err)
		}
		damaged := bytes.Clone(backup)
		damaged[backupHeader] ^= 1
		if _, err := stream(damaged, chunk); !errors.Is(err, ErrUnusable) {
			t.Errorf("%d bytes with a flipped bit: got %v, want %v", len(backup), err, ErrUnusable)
		}
	}
	for end := range len(small) {
		if _, err := stream(small[:end], 7); !errors.Is(err, ErrUnusable) {
			t.Errorf("cut at %d: got %v, want %v", end, err, ErrUnusable)
		}
	}
}
