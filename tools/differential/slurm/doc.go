// Package slurm compares Runink's Slurm commands with those of Slurm 24.11.
//
// A seed chooses a configuration and a sequence of commands, which run on both clusters. Each exit code, and each field
// of each output, is one case. A case may differ only if an entry of Behaviours explains the difference.
//
// The options and fields come from Slurm's manual pages and help. An option that is neither generated, refused nor
// ignored is an error, so the comparison cannot overlook a part of Slurm.
//
// Jobs either cannot start, or block on a FIFO until the generator tells them what to do. Both clusters therefore reach
// the same state, whatever the speed of the machine.
package slurm
