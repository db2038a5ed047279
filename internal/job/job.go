// Package job holds the rules of batch jobs that the Slurm commands, the agent, a job's first process and the control
// plane share: states, file name patterns and well-known paths.
package job

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/job/plain"
)

// States of a job, in Slurm's words.
const (
	Pending     = "PENDING"
	Running     = "RUNNING"
	Completing  = "COMPLETING"
	Completed   = "COMPLETED"
	Failed      = "FAILED"
	Cancelled   = "CANCELLED"
	Timeout     = "TIMEOUT"
	OutOfMemory = "OUT_OF_MEMORY"
	NodeFail    = "NODE_FAIL"
	Preempted   = "PREEMPTED"
)

const (
	// Socket is where a host's agent serves JobService to local users. Jobs see its folder at the same path.
	Socket = plain.AgentSocket

	// InitName is the name under which the runink program is the first process of a job.
	InitName = "job-init"

	// Program is a small program beside the engines that answers to InitName and to the names of Commands.
	Program = "runink-job"

	// Sbatch is a still smaller program beside the engines that is only sbatch.
	Sbatch = "runink-sbatch"

	// KillWait is the time between SIGTERM and SIGKILL when a job is ended. It is Slurm's default.
	KillWait = 30 * time.Second
)

// Commands returns the names of Slurm's commands, which the runink program answers to.
func Commands() []string {
	return []string{"sacct", "sacctmgr", "salloc", "sbatch", "sbcast", "scancel", "scontrol", "sdiag", "seff", "sinfo", "sprio", "squeue", "sreport", "srun", "sshare", "sstat"}
}

// ReadsLaunch is the argument with which Program succeeds if it can read the launch of this release's agent. Builds from
// source all have the same version, so that does not tell.
const ReadsLaunch = "--reads-json-launch"

// IsFeature reports whether a label of a node is one of Slurm's features. The others name the node, say that it is trusted, count its
// resources, or are set by its agent.
func IsFeature(label string) bool {
	return !slices.Contains([]string{"node", "submit-host", "gpus-for-pipelines"}, label) && !strings.HasPrefix(label, "runs-") && !strings.HasPrefix(label, "resource/")
}
