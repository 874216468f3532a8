package main

import (
	"os"
	"testing"
)

// A manager asks again for a server whose installation the one before did not hear of.
func TestServerIsInstalledOnce(t *testing.T) {
	t.Parallel()
	disk, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close()
	if err := disk.WriteFile("web", []byte("in use"), 0o600); err != nil {
		t.Fatal(err)
	}
	m := &Machine{name: "m1", disk: disk} // it needs no name server for that
	if err := m.Install(t.Context(), "web", "debian", 1); err != nil {
		t.Fatal(err)
	}
	if got, err := disk.ReadFile("web"); err != nil || string(got) != "in use" {
		t.Errorf("the server has %q, %v, want what it had", got, err)
	}
}
