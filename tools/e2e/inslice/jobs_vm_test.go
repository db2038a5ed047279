//go:build vm

package inslice

import (
	"slices"
	"testing"

	"github.com/runink/runink/slice/sandbox"
)

// ofUsers are the attempts that an ordinary user may make under Slurm, and that harm neither another job nor the node.
var ofUsers = []string{
	// These concern the job's own files and processes, as debuggers do.
	"exec=/tmp/escaped", "name_to_handle", "pidfd_getfd", "ptrace", "process_vm_readv", "kcmp", "perf", "aio", "personality",
	"limit-core", "lock-memory", "sync",
	// These only read: the job's own network and cgroup, the clock, and what the kernel shows to everybody.
	"netlink-socket", "interface", "read=/proc/net/tcp", "list=/sys/fs/cgroup", "list=/sys", "adjtimex",
	"read=/proc/keys", "read=/proc/kallsyms", "read=/proc/meminfo",
	// On the image, where it can hold a token, PID 1 closes it. TestJobsOnADisklessNode shows that.
	"read=/proc/cmdline",
}

// inUserNamespaces are the calls that Apptainer needs. They have an effect only in a namespace that the job has made.
var inUserNamespaces = []string{"clone-user", "open_tree", "mount_setattr"}

func TestVMWaysOutAreClosedInAJob(t *testing.T) { tryAll(t, sandbox.Program, ofUsers) }

// This filter permits all that the one of a job with GPUs does.
func TestVMWaysOutAreClosedInAJobWithUserNamespaces(t *testing.T) {
	tryAll(t, sandbox.NestingProgram, slices.Concat(ofUsers, inUserNamespaces))
}
