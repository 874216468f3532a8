package fsm

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"
)

// ClusterOfSnapshot returns the cluster id in a snapshot that [View.Persist] wrote.  It reads only the
// beginning, so it does not verify the checksum.
func ClusterOfSnapshot(r io.Reader) (string, error) {
	sr := &snapshotReader{r: bufio.NewReader(r), sum: crc32.New(castagnoli), dec: newDecoder(nil)}
	sr.readStart()
	var h head
	sr.get(codeHead, &h)
	if sr.err != nil {
		return "", fmt.Errorf("fsm: read snapshot: byte %d: %w", sr.offset, sr.err)
	}
	return h.clusterID, nil
}
