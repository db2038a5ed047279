package model

import (
	"maps"
	"slices"
	"strings"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/slicechan"
)

// Phases of a run.
const (
	RunPending    = "pending"
	RunRunning    = "running"
	RunCommitting = "committing"
	RunPublishing = "publishing" // committed, but connectors are still writing outputs
	RunSucceeded  = "succeeded"
	RunFailed     = "failed"
	RunCancelled  = "cancelled"
)

// Phases of a region.
const (
	RegionPending   = "pending"  // waiting for placement
	RegionWaiting   = "waiting"  // waiting for source listings, or for the next attempt after a failed publication
	RegionPlaced    = "placed"   // assigned to nodes
	RegionRunning   = "running"  // every slice has started
	RegionStopping  = "stopping" // its slices are being killed
	RegionDone      = "done"     // every slice exited successfully
	RegionFailed    = "failed"
	RegionCancelled = "cancelled"
)

// Phases of a slice. The control plane sets pending and assigned, and agents report the later phases.
const (
	SlicePending  = "pending"
	SliceAssigned = "assigned"
	SliceRunning  = "running"
	SliceExited   = "exited"
)

// Exit reasons that the control plane sets or checks.
const (
	ExitSuccess   = "success"
	ExitTimeLimit = "time_limit"
	ExitFenced    = "fenced"
	ExitKilled    = "killed"
	ExitLost      = "lost"
)

// States of a node.
const (
	NodeJoining   = "joining" // no session yet in this boot
	NodeReady     = "ready"
	NodeUnhealthy = "unhealthy" // has a session but cannot run slices
	NodeLost      = "lost"
	NodeControl   = "control" // displayed, but never stored, for a node whose role has no agent

	// These are the phases of a Sleep.
	NodeStopping = "stopping"
	NodeAsleep   = "asleep"
	NodeWaking   = "waking"
)

// State is the mutable state of a run.
type State struct {
	Phase   string        `json:"phase"`
	Reason  string        `json:"reason,omitempty"` // why the run failed or was cancelled
	Hint    string        `json:"hint,omitempty"`
	Regions []RegionState `json:"regions"`
	Outputs []Output      `json:"outputs,omitempty"` // set by the commit
	// HasOnlyDeadLetters is set if the run has failed instead of committing, and Outputs holds its rejected rows.
	HasOnlyDeadLetters bool `json:"only_dead_letters,omitempty"`
	// Quality holds the results of the quality rules. It is set when the run commits, or when it fails because of a
	// rule.
	Quality []quality.Result `json:"quality,omitempty"`
	Program *Program         `json:"program,omitempty"` // copied from the Spec
	Held    bool             `json:"held,omitempty"`    // no further attempt of the program may start
	// Blocked is set while a pipeline waits for its dependencies. Stranded is set if they can never be satisfied;
	// the leader then cancels the run.
	Blocked  bool `json:"blocked,omitempty"`
	Stranded bool `json:"stranded,omitempty"`
	// Waits maps each external resource that running slices are waiting for to the reason.
	Waits map[string]string `json:"waits,omitempty"`
	// StartPositions maps each incremental source to its position when this run started.
	StartPositions map[string]Position `json:"last,omitempty"`
	Started        time.Time           `json:"started,omitzero"`
	Ended          time.Time           `json:"ended,omitzero"`
	// Stream is non-nil for a streaming run. It is filled in when the run finishes.
	Stream *Progress `json:"stream,omitempty"`
	// EpochBase is set if the run has lived through a recovery; see SkipEpochs.
	EpochBase uint64 `json:"epoch_base,omitempty"`
	// Scaling is set once the run's first attempt has asked to be resized.
	Scaling *Scaling `json:"scaling,omitempty"`

	// Abort is set while a running run discards its staged output. StagedLeft lists the staged sinks of a finished run
	// that may still have unpublished files in their external system.
	Abort      *Abort   `json:"abort,omitempty"`
	StagedLeft []string `json:"staged_left,omitempty"`

	// These are set only for traced runs.
	Traced     bool  `json:"traced,omitempty"`
	Committing Nanos `json:"committing,omitempty"` // when the last region finished
	Committed  Nanos `json:"committed,omitempty"`
}

// HasOutput reports whether a sink's output has a part with the given digest.
func (s *State) HasOutput(block, digest string) bool {
	return slices.ContainsFunc(s.Outputs, func(o Output) bool {
		return o.Block == block && slices.ContainsFunc(o.Parts, func(p Part) bool { return p.Digest == digest })
	})
}

// WaitReason says why an unfinished run makes no progress, or returns "".
func (s *State) WaitReason() string {
	if s.Abort != nil {
		return s.Abort.Reason + "; removing its unpublished files"
	}
	for _, r := range s.Regions {
		if r.Paused && s.Stream == nil && !s.Final() {
			return "will retry: " + r.LastReason
		}
	}
	if s.Phase != RunRunning || len(s.Waits) == 0 {
		return ""
	}
	return strings.Join(slices.Sorted(maps.Values(s.Waits)), "; ")
}

// AwaitsRetry reports whether a region of the run has failed, and starts again after a backoff.
func (s *State) AwaitsRetry(r RegionState) bool {
	return r.Phase == RegionWaiting && (r.Paused || s.Phase == RunPublishing && s.Stream == nil)
}

// Final reports whether the run has reached a terminal phase.
func (s *State) Final() bool {
	return s.Phase == RunSucceeded || s.Phase == RunFailed || s.Phase == RunCancelled
}

// RegionState is the state of a region's current attempt.
type RegionState struct {
	Epoch      uint64 `json:"epoch"` // starts at 1
	Phase      string `json:"phase"`
	Retries    int    `json:"retries,omitempty"` // failures that count towards the retry limit
	LastReason string `json:"last,omitempty"`    // why the previous attempt ended
	Moving     bool   `json:"moving,omitempty"`  // this attempt is being stopped so that the region can be placed elsewhere
	// Preempted is set if this attempt is being preempted. If Moving is also set, the region is queued again when
	// the attempt stops. Otherwise the run ends.
	Preempted bool  `json:"preempted,omitempty"`
	Queued    Nanos `json:"queued,omitempty"` // traced runs only: when the region became pending, if later than the submission
	// Paused is set while the region backs off before its next attempt, because an external system is unavailable.
	Paused bool `json:"paused,omitempty"`
	// Outages counts the attempts of a batch run that found a source or sink unavailable. Retries does not include them.
	Outages int `json:"outages,omitempty"`
	// Suspended is set while a batch job is suspended, and so does not count towards fair share.
	Suspended bool `json:"suspended,omitempty"`
}

// Output is the committed output of a sink.
type Output struct {
	Block string `json:"block"`
	URI   string `json:"uri"`
	Parts []Part `json:"parts"`
}

// SliceState is the state of a slice's current attempt.
type SliceState struct {
	Region   int              `json:"region"`
	Epoch    uint64           `json:"epoch"`
	Phase    string           `json:"phase"`
	Node     string           `json:"node,omitempty"`
	Boot     string           `json:"boot,omitempty"` // the node's boot ID at placement
	Address  string           `json:"address,omitempty"`
	Detail   string           `json:"detail,omitempty"`
	Started  time.Time        `json:"started,omitzero"`
	Ended    time.Time        `json:"ended,omitzero"`
	Exit     *Exit            `json:"exit,omitempty"`
	Counts   map[string]Count `json:"counts,omitempty"`
	Parts    []Part           `json:"parts,omitempty"`
	EmptyLog bool             `json:"silent,omitempty"` // the attempt exited without writing to its log
	// LateEnd is the time of the exit on the leader's clock. It is set for a job, and after a late report.
	LateEnd time.Time `json:"late_end,omitzero"`
	// EarlierAttempts lists up to maxFormer earlier attempts that were placed, oldest first.
	EarlierAttempts []FormerAttempt `json:"former,omitempty"`
	// Times is set for a traced run, from placement until exit.
	Times *AttemptTimes `json:"times,omitempty"`
	// Host is the slice in whose process this slice runs, if that is another one. The host's state then says how far
	// the attempt is, and Phase stays SliceAssigned.
	Host string `json:"host,omitempty"`

	// The remaining fields are set only for runs that can scale.
	Role  slicechan.Role    `json:"role,omitempty"`
	Stop  string            `json:"stop,omitempty"`  // why a worker was told to stop, such as StopReleased
	Tasks *apiv1.TaskReport `json:"tasks,omitempty"` // the last report of a coordinator that has exited
}

// FormerAttempt records the node of an earlier attempt of a slice, so that its logs can be found.
type FormerAttempt struct {
	Epoch    uint64 `json:"epoch"`
	Node     string `json:"node"`
	EmptyLog bool   `json:"silent,omitempty"`
}

// maxFormer limits the length of SliceState.EarlierAttempts. MaxRetries is not a sufficient limit, because it does
// not count the attempts that are ended by a lost node or a drain.
const maxFormer = 64

// NextAttempt returns the initial state of the slice's next attempt.
func (s *SliceState) NextAttempt(epoch uint64) SliceState {
	next := SliceState{Region: s.Region, Epoch: epoch, Phase: SlicePending, EarlierAttempts: slices.Clone(s.EarlierAttempts)}
	if s.Node != "" {
		next.EarlierAttempts = append(next.EarlierAttempts, FormerAttempt{s.Epoch, s.Node, s.EmptyLog})
	}
	next.EarlierAttempts = next.EarlierAttempts[max(0, len(next.EarlierAttempts)-maxFormer):]
	return next
}

// NodeOfAttempt returns the node on which the attempt with the given epoch was placed. former is true if it is not
// the current attempt. node is "" if the current attempt is not placed yet.
func (s *SliceState) NodeOfAttempt(epoch uint64) (node string, former, ok bool) {
	if epoch == s.Epoch {
		return s.Node, false, true
	}
	for _, f := range s.EarlierAttempts {
		if f.Epoch == epoch {
			return f.Node, true, true
		}
	}
	return "", false, false
}

// HasEmptyLog reports whether the attempt with the given epoch is known to have written nothing to its log.
func (s *SliceState) HasEmptyLog(epoch uint64) bool {
	return epoch == s.Epoch && s.EmptyLog || slices.ContainsFunc(s.EarlierAttempts, func(f FormerAttempt) bool { return f.Epoch == epoch && f.EmptyLog })
}

// NextEpoch returns the epoch of the first placed attempt after epoch, or of the current attempt if there is none.
func (s *SliceState) NextEpoch(epoch uint64) uint64 {
	for _, f := range s.EarlierAttempts {
		if f.Epoch > epoch {
			return f.Epoch
		}
	}
	return s.Epoch
}

// Exit describes how an attempt ended.
type Exit struct {
	Reason  string `json:"reason"`
	Code    int32  `json:"code,omitempty"`
	Signal  int32  `json:"signal,omitempty"`
	Message string `json:"message,omitempty"`
	Hint    string `json:"hint,omitempty"`
	Block   string `json:"block,omitempty"`
	Kind    string `json:"kind,omitempty"`
	Usage   Usage  `json:"usage,omitzero"` // from state version 2 on
}

// Count holds a block's cumulative counters.
type Count struct {
	In            int64            `json:"in,omitempty"`
	Out           int64            `json:"out,omitempty"`
	Rejected      map[string]int64 `json:"rejected,omitempty"`
	Bytes         int64            `json:"bytes,omitempty"`
	TopReason     string           `json:"why,omitempty"`
	TopReasonRows int64            `json:"why_rows,omitempty"`
	Measures      []int64          `json:"measures,omitempty"`   // one per quality rule of the block; from state version 2 on
	FirstRows     []string         `json:"first_rows,omitempty"` // see quality.Count; from state version 6 on
	Usage         BlockUsage       `json:"usage,omitzero"`       // from state version 3 on
	Snapshot      string           `json:"snapshot,omitempty"`   // of a table, from the slice that lists it; from state version 4 on
}

// BlockUsage is a block's resource usage.
type BlockUsage struct {
	BusyMicros int64 `json:"busy,omitempty"`
	Memory     int64 `json:"memory,omitempty"`
	Spilled    int64 `json:"spilled,omitempty"`
}

// Part is a staged segment of an output, stored on a majority of the control nodes.
type Part struct {
	Block  string `json:"block"`
	Slice  string `json:"slice"`
	Rows   int64  `json:"rows"`
	Bytes  int64  `json:"bytes"`
	Digest string `json:"digest"`
	// StagedBytes is the size of the files that the part lists, if it is the manifest of a staged sink.
	StagedBytes int64 `json:"staged_bytes,omitempty"`
	// Held is true if a task has stored the part, so the node of Slice has not verified it.
	Held bool `json:"held,omitempty"`
	// These are set only in streaming runs.
	Header int64 `json:"header,omitempty"` // length of the header that every part of the output starts with
	Added  int64 `json:"added,omitempty"`  // when its last row was committed, in Unix seconds
}

// Position records what a pipeline's runs have read from a source. It refers to the listing that the last run used.
// The entry that commits a run's outputs also advances the position.
type Position struct {
	Digest string `json:"digest,omitempty"`
	Size   int64  `json:"size,omitempty"`
	Run    string `json:"run,omitempty"`
}

// HasCommitted reports whether the run has committed rows for its sinks.
func (s *State) HasCommitted() bool { return len(s.Outputs) > 0 && !s.HasOnlyDeadLetters }
