package plain

import "golang.org/x/sys/unix"

// LimitPrefix begins the names of the variables that carry the soft limits of the submitting shell to a job or task.
const LimitPrefix = "SLURM_RLIMIT_"

// Limits returns the resources whose limits are passed on, by Slurm's names. The number of processes is not among them,
// because the kernel counts those of all of a user's jobs.
func Limits() map[string]int {
	return map[string]int{
		"AS": unix.RLIMIT_AS, "CORE": unix.RLIMIT_CORE, "CPU": unix.RLIMIT_CPU, "DATA": unix.RLIMIT_DATA, "FSIZE": unix.RLIMIT_FSIZE,
		"MEMLOCK": unix.RLIMIT_MEMLOCK, "NOFILE": unix.RLIMIT_NOFILE, "STACK": unix.RLIMIT_STACK,
	}
}
