package fsm

import "testing"

// Callers that share a lease neither get nor release each other's claims.
func TestClaimIDs(t *testing.T) {
	t.Parallel()
	lease := Lease{ID: "l"}
	lock := func(id string) Command {
		if id == "" {
			return Command{Kind: KindLock, Name: "shared", Lease: lease}
		}
		return Command{Kind: KindClaimLock, Name: "shared", Lease: lease, Claim: id}
	}
	unlock := func(id string) Command {
		if id == "" {
			return Command{Kind: KindUnlock, Name: "shared", Lease: lease}
		}
		return Command{Kind: KindUnclaimLock, Name: "shared", Lease: lease, Claim: id}
	}
	begin := func(t *testing.T) *State {
		s := smallState(t)
		apply(t, s, Command{Kind: KindSetFormat, Format: Format}, Command{Kind: KindGrantLease, Lease: lease})
		return s
	}
	expectNothingLeft := func(t *testing.T, s *State) {
		t.Helper()
		_, isHeld := s.View().Lock("shared")
		_, isMarked := s.View().Document(claimMark("shared", "l"))
		if isHeld || isMarked {
			t.Errorf("held: %t, marked: %t, want neither", isHeld, isMarked)
		}
	}

	for _, ids := range [][2]string{{"a", "b"}, {"a", ""}, {"", "b"}} {
		first, second := ids[0], ids[1]
		t.Run(first+" then "+second, func(t *testing.T) {
			s := begin(t)
			apply(t, s, lock(first))
			s = restore(t, persist(t, s.View()))
			results := apply(t, s, lock(second), unlock(second), lock(first), unlock(first))
			if results[0].Code != LockHeld || results[1].Count != 0 {
				t.Errorf("the second caller: got %+v, want it refused and without effect", results[:2])
			}
			if results[2].Code != OK || results[3].Count != 1 {
				t.Errorf("the first caller: got %+v, want its retry and its release to succeed", results[2:])
			}
			expectNothingLeft(t, s)
		})
	}
	t.Run("the lease ends", func(t *testing.T) {
		s := begin(t)
		apply(t, s, lock("a"), Command{Kind: KindEndLeases, Names: []string{"l"}})
		expectNothingLeft(t, s)
	})
	t.Run("claimed anew in an older format", func(t *testing.T) {
		s := begin(t)
		apply(t, s, lock("a"))
		s = restore(t, persist(t, s.View().Portable()))
		apply(t, s, unlock(""), lock(""), Command{Kind: KindSetFormat, Format: Format})
		if id := s.View().ClaimID("shared", "l"); id != "" {
			t.Errorf("the new claim has the id %q of the old one", id)
		}
	})
}
