package keeper

import (
	"encoding/json"
	"net/netip"
	"time"

	"github.com/runink/runink/internal/node/fence"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/slice/sandbox"
)

// MaxPacket is the maximum size of a request or reply, in bytes. A larger LaunchSpec (including its secrets, slice
// spec and environment) is rejected with errs.Invalid.
const MaxPacket = 384 << 10

// ExitFenced is the keeper's exit status if a slice was neither dead nor frozen FenceGrace after its deadline.
// PID 1 responds by rebooting the machine.
const ExitFenced = nodecfg.ExitDeadman

// LaunchSpec is everything the keeper needs to start a slice. The descriptors passed with it are the slice's input
// files followed by its output files, in the order of its slicechan.Spec. They become descriptors 4, 5, … in the
// slice, and local edges come after them (see EdgeFD).
type LaunchSpec struct {
	// ID must equal Key(Run, Slice, Epoch). Run, Slice and Herd are 1–64 characters of
	// [A-Za-z0-9._-] that start with a letter or a digit.
	ID    string `json:"id"`
	Run   string `json:"run"`
	Slice string `json:"slice"`
	Epoch uint64 `json:"epoch"`
	Herd  string `json:"herd"`

	// Kind selects the system calls that the slice may make. Empty means sandbox.Pipeline.
	Kind sandbox.Kind `json:"kind,omitempty"`

	// Host is required for all kinds except the pipeline kinds.
	Host *sandbox.Host `json:"host,omitempty"`

	// GPUs is set for sandbox.GPUPipeline.
	GPUs *sandbox.GPUs `json:"gpus,omitempty"`

	// System is the mount point of a pipeline slice's root file system. It has its own kinds.
	System string `json:"system,omitempty"`
	// SystemDirs lists further directories of the node, which a slice with a System sees read-only at their own paths.
	SystemDirs []string `json:"system_dirs,omitempty"`

	// Bundle is the absolute path of a directory on the node, which the slice sees read-only at /bundle. Its files
	// and directories must be world-readable (0555).
	Bundle string `json:"bundle"`

	// Args is the command line; Args[0] is a path inside the slice, "/bundle/…". Env is the complete environment;
	// nothing is inherited.
	Args []string `json:"args"`
	Env  []string `json:"env,omitempty"`

	Limits Limits `json:"limits"`

	// CPUs restricts the slice to these CPUs, in the format of cpuset.cpus. Empty means all.
	CPUs string `json:"cpus,omitempty"`

	// Net is nil if the slice has no network other than its own loopback.
	Net *Net `json:"net,omitempty"`

	// Secrets appear as files in SecretsDir on a tmpfs, with mode 0400, owned by the slice's user. Secret names have
	// the same format as Run.
	Secrets map[string][]byte `json:"secrets,omitempty"`

	// Spec is the first message on the slice channel (a slicechan.Down with Spec), sent before the bundle is
	// executed. It is at most slicechan.MaxPacket bytes. If it is empty, nothing is sent.
	Spec json.RawMessage `json:"spec,omitempty"`

	// LocalEdges are the edges whose other end also runs on this node, in descriptor order.
	LocalEdges []LocalEdge `json:"local_edges,omitempty"`

	// TimeLimit is how long the slice may run before it is killed. 0 means no limit.
	TimeLimit time.Duration `json:"time_limit,omitempty"`

	// Fence says what happens to the slice when the lease ends. A slice that cannot be frozen is killed instead.
	Fence fence.Policy `json:"fence,omitzero"`
}

// SecretsDir is where a slice finds LaunchSpec.Secrets.
const SecretsDir = "/secrets"

// EdgeFD returns the descriptor number of LocalEdges[i] inside the slice. files is the number of input and output
// files that were passed to Launch.
func EdgeFD(files, i int) int { return firstFD + files + i }

// firstFD duplicates slicechan.FirstFD. A test checks that they are equal.
const firstFD = 4

// Limits are the resource limits of one slice or, with SetHerd, of all of a herd's slices on this node.
type Limits struct {
	MilliCPU int64 `json:"milli_cpu"` // thousandths of a CPU, > 0; sets the slice's CPU share and its initial CPU limit (see SetCPU)
	Memory   int64 `json:"memory"`    // hard limit in bytes, including tmpfs; >= MinMemory
	Pids     int64 `json:"pids"`      // processes and threads; 0 means DefaultPids, otherwise >= MinPids
	TmpBytes int64 `json:"tmp_bytes"` // size of /tmp, which counts as memory; 0 means DefaultTmpBytes
	// FileBytes is the maximum size of a file that the slice writes (RLIMIT_FSIZE). 0 means no limit.
	FileBytes int64 `json:"file_bytes,omitempty"`
}

// Minimums and defaults for Limits. A Go program needs about ten threads just to start.
const (
	MinMemory       = plan.MinMemory
	MinPids         = 16
	DefaultPids     = 256
	DefaultTmpBytes = 16 << 20
)

// Net is a slice's network: one address on a point-to-point link to the node.
type Net struct {
	Address netip.Addr `json:"address"` // the slice's /128
	Gateway netip.Addr `json:"gateway"` // the node's overlay address, used as the default route
	// HostIf is the name of the node's end of the link. It must start with netpol.SlicePrefix and match the name in
	// the network policy. netpol.HostIf(Address) generates a valid name.
	HostIf string `json:"host_if"`
	// Job lists the addresses of all slices of a multi-node job, including this one. These slices also get an IPv4
	// network.
	Job []netip.Addr `json:"job,omitempty"`
}

// LocalEdge is an edge between two slices on this node. The keeper creates a stream socketpair when the first of
// them is launched, and gives the other end to the slice named Peer in the same run and epoch.
type LocalEdge struct {
	ID   int    `json:"id"` // the edge's ID in the plan
	Peer string `json:"peer"`
}

// State is a slice's lifecycle state.
type State string

// Slice states.
const (
	StateRunning State = "running"
	StateExited  State = "exited"
)

// Reason is why a slice exited. Exit.Code and Exit.Signal hold the exit status itself.
type Reason string

// Exit reasons.
const (
	ReasonExited    Reason = "exited"     // exited on its own; see Code
	ReasonSignal    Reason = "signal"     // crashed with a signal that the keeper did not send
	ReasonOOM       Reason = "oom"        // exceeded its own or its herd's memory limit
	ReasonTimeLimit Reason = "time-limit" // exceeded LaunchSpec.TimeLimit
	ReasonKilled    Reason = "killed"     // Kill was called, or the node ran out of memory while the job was within its limit
	ReasonFenced    Reason = "fenced"     // the deadman fired
	ReasonLost      Reason = "lost"       // died with the keeper; the exit status is unknown
	ReasonFailed    Reason = "failed"     // never started; Detail has the cause
)

// Exit describes how a slice exited.
type Exit struct {
	Reason Reason `json:"reason"`
	Code   int    `json:"code"`             // exit code, 0–255; -1 if there is none
	Signal int    `json:"signal,omitempty"` // the signal that terminated the slice
	// Detail is a human-readable explanation, such as the reason given to Kill or the sandbox step that failed.
	Detail string `json:"detail,omitempty"`
	// PidsDenied counts the forks and thread creations that Limits.Pids denied.
	PidsDenied int64     `json:"pids_denied,omitempty"`
	Started    time.Time `json:"started"`
	Ended      time.Time `json:"ended"`
	Usage      Usage     `json:"usage"`
}

// Usage is a slice's resource usage. A field is zero if the node cannot measure it.
type Usage struct {
	CPU        time.Duration `json:"cpu"`
	System     time.Duration `json:"system,omitempty"` // the part of CPU that was spent in the kernel
	Memory     int64         `json:"memory,omitempty"` // current usage in bytes; 0 after the exit
	MemoryPeak int64         `json:"memory_peak"`      // bytes
}

// Slice is one entry in the result of List.
type Slice struct {
	ID      string    `json:"id"`
	Run     string    `json:"run"`
	Slice   string    `json:"slice"`
	Epoch   uint64    `json:"epoch"`
	Herd    string    `json:"herd"`
	State   State     `json:"state"`
	PID     int       `json:"pid,omitempty"` // in the node's pid namespace; 0 after the exit
	UID     int       `json:"uid"`           // as seen on the node
	Started time.Time `json:"started"`
	Usage   Usage     `json:"usage"`
	Exit    *Exit     `json:"exit,omitempty"` // set once State is exited
}

// Capabilities describes what the keeper enforces.
type Capabilities struct {
	// NotEnforced lists the isolation guarantees that this node does not enforce, one sentence each. It is empty on
	// the appliance. If gaps are found at startup, the keeper runs only with --unenforced.
	NotEnforced []string `json:"not_enforced,omitempty"`
	Unconfined  bool     `json:"unconfined,omitempty"` // the keeper limits CPU time but cannot enforce LaunchSpec.CPUs
	Boot        string   `json:"boot"`                 // ID of this keeper process; it changes when the keeper restarts, which kills all slices
	Slices      int      `json:"slices"`               // includes exited slices that are not yet acknowledged
	Parked      int      `json:"parked,omitempty"`     // prebuilt sandboxes that are waiting for a launch
	// Deadline is the deadman's deadline on CLOCK_BOOTTIME. It is 0 until SetDeadline is first called, and no slice
	// can be launched while it is 0.
	Deadline time.Duration `json:"deadline"`
	// Policies is false if the keeper or the watchdog is too old to follow LaunchSpec.Fence. The agent then opens no session.
	Policies bool `json:"policies,omitempty"`
}

// op is the operation of a request. On the wire, requests and replies alternate, so a connection carries one call at
// a time.

type op string

const (
	opLaunch       op = "launch"
	opList         op = "list"
	opAttach       op = "attach"
	opSignal       op = "signal"
	opKill         op = "kill"
	opAck          op = "ack"
	opSetDeadline  op = "set-deadline"
	opThaw         op = "thaw"
	opSetHerd      op = "set-herd"
	opSetCPU       op = "set-cpu"
	opCapabilities op = "capabilities"
)

type request struct {
	Op       op            `json:"op"`
	ID       string        `json:"id,omitempty"`  // for list: return only this slice
	IDs      []string      `json:"ids,omitempty"` // for thaw
	Launch   *LaunchSpec   `json:"launch,omitempty"`
	After    string        `json:"after,omitempty"`  // for list: the last ID already received
	Signal   int           `json:"signal,omitempty"` // for signal
	Reason   string        `json:"reason,omitempty"` // for kill
	Deadline time.Duration `json:"deadline,omitempty"`
	Herd     string        `json:"herd,omitempty"`
	Limits   *Limits       `json:"limits,omitempty"`
}

type reply struct {
	Error        *wireError    `json:"error,omitempty"`
	PID          int           `json:"pid,omitempty"`
	Existing     bool          `json:"existing,omitempty"`
	Slices       []Slice       `json:"slices,omitempty"`
	More         bool          `json:"more,omitempty"`
	Capabilities *Capabilities `json:"capabilities,omitempty"`
	Deadline     time.Duration `json:"deadline,omitempty"`
	PidFD        bool          `json:"pid_fd,omitempty"` // the last descriptor is a pidfd
}

// wireError is the serialized form of an errs.Error.
type wireError struct {
	Kind  string `json:"kind"`
	Op    string `json:"op,omitempty"`
	Field string `json:"field,omitempty"`
	Why   string `json:"why"`
	Hint  string `json:"hint,omitempty"`
}
