package plain

import "golang.org/x/sys/unix"

// LimitPrefix is the prefix of the variables that carry the submitting shell's soft resource limits to a job or
// task.
const LimitPrefix = "SLURM_RLIMIT_"

// ChosenLimits is set if --propagate has chosen the limits, which overrides the cluster's JobPolicy.node_limits.
const ChosenLimits = LimitPrefix + "CHOSEN"

// Limits returns the resource limits that are propagated, by their Slurm names. The process limit is not among them,
// because the kernel counts the processes of all of a user's jobs together.
func Limits() map[string]int {
	return map[string]int{
		"AS": unix.RLIMIT_AS, "CORE": unix.RLIMIT_CORE, "CPU": unix.RLIMIT_CPU, "DATA": unix.RLIMIT_DATA, "FSIZE": unix.RLIMIT_FSIZE,
		"MEMLOCK": unix.RLIMIT_MEMLOCK, "NOFILE": unix.RLIMIT_NOFILE, "STACK": unix.RLIMIT_STACK,
	}
}
