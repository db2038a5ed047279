// Package job holds the definitions for batch jobs that are shared by the Slurm commands, the agent, a job's init
// process and the control plane: states, file name patterns and well-known paths.
package job

import (
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/slurm/job/plain"
	"github.com/runink/runink/internal/topology"
)

// Job states, with Slurm's names.
const (
	Pending     = "PENDING"
	Running     = "RUNNING"
	Suspended   = "SUSPENDED"
	Completing  = "COMPLETING"
	Completed   = "COMPLETED"
	Failed      = "FAILED"
	Cancelled   = "CANCELLED"
	Timeout     = "TIMEOUT"
	OutOfMemory = "OUT_OF_MEMORY"
	NodeFail    = "NODE_FAIL"
	Preempted   = "PREEMPTED"
	Deadline    = "DEADLINE"
)

const (
	// Socket is where a host's agent serves JobService to local users. Its directory is visible at the same path
	// inside jobs.
	Socket = plain.AgentSocket

	// InitName is the name under which the runink binary runs as the init process of a job.
	InitName = plain.InitName
	// SSHServerName is the name under which that binary serves SSH on its standard input and output.
	SSHServerName = "job-sshd"
	// OOMSignal is the signal number that Slurm records for a step that ran out of memory.
	OOMSignal = 125

	// Program is a small binary, installed alongside the engines, that can be invoked as InitName or as any of
	// Commands.
	Program = "runink-job"

	// Sbatch is an even smaller binary, installed alongside the engines, that implements only sbatch.
	Sbatch = "runink-sbatch"

	// KillWait is the time between SIGTERM and SIGKILL when a job is terminated. It is Slurm's default.
	KillWait = 30 * time.Second
)

// Commands returns the names of the Slurm commands that the runink binary can be invoked as.
func Commands() []string {
	return []string{"sacct", "sacctmgr", "salloc", "sbatch", "sbcast", "scancel", "scontrol", "scrontab", "sdiag", "seff", "sinfo", "sprio", "squeue", "sreport", "srun", "sshare", "sstat"}
}

// LaunchProbeArg is the argument with which the agent checks that Program is compatible. Program exits successfully
// if it can read the launch message that this release's agent sends. Comparing versions would not work, because all
// builds from source have the same version.
const LaunchProbeArg = "--reads-json-launch"

// IsFeature reports whether a node label is a Slurm feature. A label is not a feature if it identifies the node,
// marks it as trusted, counts its resources, holds a setting, or is set by its agent.
func IsFeature(label string) bool {
	return !slices.Contains([]string{"node", "submit-host", "gpus-for-pipelines"}, label) && !strings.HasPrefix(label, "runs-") && !strings.HasPrefix(label, "resource/") &&
		!topology.IsLabel(label) && !IsNodeSetting(label)
}

// AlreadyFinished is Slurm's text for a change to a job that has ended.
const AlreadyFinished = "Job has already finished"

// AssumedLimit is the time limit, in seconds, from which Slurm calculates the end of a job that has no limit.
const AssumedLimit = 365 * 24 * 3600
