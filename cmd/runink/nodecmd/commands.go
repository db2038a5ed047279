// Package nodecmd has the commands that nodes run: the processes of a node, and those that make an ordinary host one and
// undo it. They need no compiler and no engine, so that the program of the image is small.
package nodecmd

import "github.com/spf13/cobra"

// Hosts returns the commands that make a host a node and undo it. PID 1 of an image starts the first of them, too.
func Hosts() []*cobra.Command { return []*cobra.Command{newJoinCmd(), newLeaveCmd()} }

// Processes returns what PID 1, systemd and `runink dev` start. People do not type them.
func Processes() []*cobra.Command {
	return []*cobra.Command{newNetdCmd(), newFetchImageCmd(), newAttestCmd(), newUnlockCmd(), newNetbootNodeCmd(), newServerCmd(), newAgentCmd(), newKeeperCmd(), newWatchdogCmd(), newTrialCmd()}
}
