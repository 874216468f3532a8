//go:build unix && !linux

package proctree

import "os/exec"

// CheckListens returns an error if [Tree.Listeners] cannot work on this machine.
func CheckListens() error {
	_, err := exec.LookPath("lsof")
	return err
}
