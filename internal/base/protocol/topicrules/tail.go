package topicrules

import "github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"

// HeadBytes is how much of each record [TailOf] needs.
const HeadBytes = 64 + builds.MaxLength

// TailOf returns the calls in an object's log that no snapshot covers.
func TailOf(log, snapshots Records) builds.Tail {
	var ledger builds.Ledger
	covered := newestSnapshot(snapshots, 1)
	for _, record := range snapshots(1) {
		if p, ok := readPart(record); ok && p.of == covered && p.place == 0 {
			ledger.Claim, _, _ = builds.Unwrap(p.data) // A corrupt snapshot has no claim.
		}
	}
	for offset, record := range log(covered + 1) {
		ledger.Add(offset, record)
	}
	return ledger.Tail
}
