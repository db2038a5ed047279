package slicechan

import "net/netip"

// A batch pipeline starts as one slice, because the size of a connector's input is not known before the slice has
// listed it. If the input is large, the slice reads nothing and finishes with Done.Resize. The control plane then
// starts the next epoch with more memory and, if other nodes can help, as a coordinator. The coordinator divides the
// work into tasks and asks for worker slices in its progress reports.
//
// A slice with a small input asks for the same if its plan has @parallel, or once its user code has proved to be slow.
//
// If the plan has several slices, any of them can ask to be resized. In the next epoch, one of them is the coordinator.
// Each has workers of its own, with the same secrets and limits, and is called their home.

// Role is the part that a slice plays in a batch run that can scale.
type Role string

// The roles.
const (
	RoleFirst       Role = "first"       // may finish with Done.Resize
	RoleCoordinator Role = "coordinator" // hands out tasks, runs some itself, and writes its outputs
	RoleHome        Role = "home"        // another slice of the plan; it runs tasks and writes its outputs, but reports no counts
	RoleWorker      Role = "worker"      // runs tasks until it is killed; it has no outputs and reports no counts
)

// DefaultTaskBytes is the amount of input that one task reads, unless the run specifies another amount.
const DefaultTaskBytes = 32 << 20

// MinTasks is the size of the smallest input that is resized, as a multiple of the task size.
const MinTasks = 8

// MaxWorkers limits the worker slices of a run, so that their list fits in one packet.
const MaxWorkers = 1000

// Scaling tells a slice its role. A slice without it runs its blocks by itself, whatever the size of its input.
type Scaling struct {
	Role Role `json:"role"`
	// TaskBytes is the amount of input that one task reads. Zero means DefaultTaskBytes.
	TaskBytes int64 `json:"task_bytes,omitempty"`
	// CanGrow tells a slice with RoleFirst that the cluster could run workers for it.
	CanGrow bool `json:"can_grow,omitempty"`
	// SavesWork tells a coordinator that workers outlive it. Its first list of Workers has those of its predecessors.
	SavesWork bool `json:"saves_work,omitempty"`
	// Self is this slice. Unless its role is RoleFirst, it listens on its address, and has Spec.TLS.
	Self Peer `json:"self,omitzero"`
	// Coordinator is the only attempt whose tasks the other slices accept, until a later one takes a worker over.
	Coordinator Peer `json:"coordinator,omitzero"`
	// Homes lists the slices with RoleHome.
	Homes []Peer `json:"homes,omitempty"`
	// Home is the name of a worker's slice in the plan.
	Home string `json:"home,omitempty"`
}

// Peer is one attempt of a coordinator or a worker. Its certificate has the URI SliceURI(run, Slice, Epoch).
type Peer struct {
	Slice   string `json:"s"`
	Epoch   uint64 `json:"e"`
	Address string `json:"a"` // "[ip]:port"
}

// Node returns a value that is equal for the peers on one node, which have the same IPv6 prefix.
func (p Peer) Node() string {
	address, _ := netip.ParseAddrPort(p.Address) // all peers without an address count as one node
	return netip.PrefixFrom(address.Addr(), 64).Masked().String()
}

// Workers lists the workers of a coordinator that are running. Each message supersedes the previous one. An attempt
// that has left the list never returns.
type Workers struct {
	List []Peer `json:"list"`
}

// Resize asks for a new attempt that suits a large input or a costly step.
type Resize struct {
	InputBytes int64 `json:"input_bytes"`
	// Unsplittable is the reason why the slice cannot be divided into tasks, or "" if it can.
	Unsplittable string `json:"unsplittable,omitempty"`
	// CostlyStep is the block that needs workers although the input is small, if any.
	CostlyStep string `json:"costly_step,omitempty"`
}

// Tasks is a coordinator's report. Each report supersedes the previous one.
type Tasks struct {
	// Want is the number of workers that the coordinator can keep busy for each slice of the plan, except for
	// the slices in Idle. If more are running, the control plane stops only those in Release.
	Want int      `json:"want"`
	Idle []string `json:"idle,omitempty"`
	// Release lists the attempts that the coordinator no longer uses, because they are idle or unreachable. They are
	// stopped, and replaced if Want calls for it. Their addresses are omitted.
	Release []Peer `json:"release,omitempty"`

	// Stages lists the stages that have started, in order. At most MaxStages are listed: the most recent ones.
	Stages []Stage `json:"stages,omitempty"`
	// Slices lists the work of the coordinator and its workers. At most MaxStages are listed: the busiest ones.
	Slices []SliceWork `json:"slices,omitempty"`
}

// MaxStages limits the lists in Tasks, so that a report fits in one packet.
const MaxStages = 128

// Stage is the progress of one stage of a batch run.
type Stage struct {
	Number int    `json:"number"` // starts at 1
	Name   string `json:"name"`   // such as "read lineitem" or "merge the groups of totals"
	// Choice describes what was decided from the sizes of earlier stages, such as "broadcasts orders (12 MiB)".
	Choice string `json:"choice,omitempty"`

	Tasks   int `json:"tasks"`
	Done    int `json:"done"`
	Running int `json:"running,omitempty"`
	// Retries counts the attempts that repeated a failed task or a lost output. Speculative counts the second attempts
	// of slow tasks.
	Retries     int `json:"retries,omitempty"`
	Speculative int `json:"speculative,omitempty"`
	// Saved counts the finished tasks that would outlive the coordinator, and Adopted those that have outlived an
	// earlier one.
	Saved   int `json:"saved,omitempty"`
	Adopted int `json:"adopted,omitempty"`

	ShuffledBytes int64 `json:"shuffled,omitempty"` // written to shuffle files
	RemoteBytes   int64 `json:"remote,omitempty"`   // read from other nodes
	SpilledBytes  int64 `json:"spilled,omitempty"`

	// StartMillis and EndMillis are measured from the start of the coordinator. EndMillis is 0 until the stage ends.
	StartMillis int64 `json:"start"`
	EndMillis   int64 `json:"end,omitempty"`
	// The mean and the longest duration of the finished tasks. Their ratio is the stage's skew.
	MeanTaskMicros int64 `json:"mean_task,omitempty"`
	MaxTaskMicros  int64 `json:"max_task,omitempty"`
}

// SliceWork is the work that all attempts of a coordinator or worker have done.
type SliceWork struct {
	Slice      string `json:"slice"`
	Tasks      int    `json:"tasks"`
	BusyMicros int64  `json:"busy"` // summed over its tasks
	// RepeatedMicros is the part of BusyMicros that was spent on retries.
	RepeatedMicros int64 `json:"repeated,omitempty"`
}
