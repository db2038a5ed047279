package model

import (
	"maps"
	"slices"
	"strings"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/quality"
)

// Phases of a run.
const (
	RunPending    = "pending"
	RunRunning    = "running"
	RunCommitting = "committing"
	RunPublishing = "publishing" // it has succeeded but for outputs that connectors are still writing
	RunSucceeded  = "succeeded"
	RunFailed     = "failed"
	RunCancelled  = "cancelled"
)

// Phases of a region.
const (
	RegionPending   = "pending"  // waits for a place
	RegionWaiting   = "waiting"  // for the lists of its sources; or it could not publish, and waits for the next attempt
	RegionPlaced    = "placed"   // has one
	RegionRunning   = "running"  // every slice runs or has run
	RegionStopping  = "stopping" // its slices are being killed
	RegionDone      = "done"     // every slice exited with success
	RegionFailed    = "failed"
	RegionCancelled = "cancelled"
)

// Phases of a slice, as agents report them; before, it is pending or assigned.
const (
	SlicePending  = "pending"
	SliceAssigned = "assigned"
	SliceRunning  = "running"
	SliceExited   = "exited"
)

// Reasons of an exit that this package sets or looks at.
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
	NodeUnhealthy = "unhealthy" // session held, but it cannot run slices
	NodeLost      = "lost"
	NodeControl   = "control" // shown, and never stored, for a node whose role has no agent

	// These are the phases of a Sleep.
	NodeStopping = "stopping"
	NodeAsleep   = "asleep"
	NodeWaking   = "waking"
)

// State is what changes of a run.
type State struct {
	Phase   string        `json:"phase"`
	Reason  string        `json:"reason,omitempty"` // of failed and cancelled
	Hint    string        `json:"hint,omitempty"`
	Regions []RegionState `json:"regions"`
	Outputs []Output      `json:"outputs,omitempty"` // after the commit
	// Quality has the results of the rules, from the commit on or from the failure that they caused.
	Quality []quality.Result `json:"quality,omitempty"`
	Program *Program         `json:"program,omitempty"` // as in the Spec
	Held    bool             `json:"held,omitempty"`    // no further attempt of the program starts
	// Blocked: a pipeline waits for its dependencies. Stranded: they can never hold, and the leader will cancel it.
	Blocked  bool `json:"blocked,omitempty"`
	Stranded bool `json:"stranded,omitempty"`
	// Waits says what running slices wait for outside the run, by the name of that thing.
	Waits map[string]string `json:"waits,omitempty"`
	// Last is, by source, what earlier runs had read when this one began.
	Last    map[string]Position `json:"last,omitempty"`
	Started time.Time           `json:"started,omitzero"`
	Ended   time.Time           `json:"ended,omitzero"`
	// Stream is set if the run never ends. It is empty until the run is over.
	Stream *Progress `json:"stream,omitempty"`

	// These are set only for traced runs.
	Traced     bool  `json:"traced,omitempty"`
	Committing Nanos `json:"committing,omitempty"` // its last region was done
	Committed  Nanos `json:"committed,omitempty"`
}

// HasOutput reports whether a sink's output has a part of that digest.
func (s *State) HasOutput(block, digest string) bool {
	return slices.ContainsFunc(s.Outputs, func(o Output) bool {
		return o.Block == block && slices.ContainsFunc(o.Parts, func(p Part) bool { return p.Digest == digest })
	})
}

// Waiting joins the Waits of a run that is running.
func (s *State) Waiting() string {
	if s.Phase != RunRunning || len(s.Waits) == 0 {
		return ""
	}
	return strings.Join(slices.Sorted(maps.Values(s.Waits)), "; ")
}

// Final reports whether the run will never change again.
func (s *State) Final() bool {
	return s.Phase == RunSucceeded || s.Phase == RunFailed || s.Phase == RunCancelled
}

// RegionState is one region's attempt.
type RegionState struct {
	Epoch   uint64 `json:"epoch"` // from 1
	Phase   string `json:"phase"`
	Retries int    `json:"retries,omitempty"` // failures that count
	Last    string `json:"last,omitempty"`    // why the attempt before this one ended
	Moving  bool   `json:"moving,omitempty"`  // this attempt is ended to be placed elsewhere
	// Preempted: this attempt has to make room. Unless it is Moving, the run ends with it.
	Preempted bool  `json:"preempted,omitempty"`
	Queued    Nanos `json:"queued,omitempty"` // of a traced run: when it became pending, if after the submission
	// Paused: the region of an endless run waits for its next attempt, because another system is away.
	Paused bool `json:"paused,omitempty"`
}

// Output is what the commit published of a sink.
type Output struct {
	Block string `json:"block"`
	URI   string `json:"uri"`
	Parts []Part `json:"parts"`
}

// SliceState is the present attempt of a slice.
type SliceState struct {
	Region  int              `json:"region"`
	Epoch   uint64           `json:"epoch"`
	Phase   string           `json:"phase"`
	Node    string           `json:"node,omitempty"`
	Boot    string           `json:"boot,omitempty"` // of the node, when it was placed
	Address string           `json:"address,omitempty"`
	Detail  string           `json:"detail,omitempty"`
	Started time.Time        `json:"started,omitzero"`
	Ended   time.Time        `json:"ended,omitzero"`
	Exit    *Exit            `json:"exit,omitempty"`
	Counts  map[string]Count `json:"counts,omitempty"`
	Parts   []Part           `json:"parts,omitempty"`
	Silent  bool             `json:"silent,omitempty"` // it has ended, and wrote nothing to its log
	// Former are the attempts before this one that had a place, oldest first, at most keepFormer.
	Former []Former `json:"former,omitempty"`
	// Times are kept for a traced run, from the placement to the exit.
	Times *AttemptTimes `json:"times,omitempty"`
}

// Former is where an earlier attempt of a slice was placed: its logs are there.
type Former struct {
	Epoch  uint64 `json:"epoch"`
	Node   string `json:"node"`
	Silent bool   `json:"silent,omitempty"`
}

// keepFormer bounds SliceState.Former. Retries that count are few; lost nodes and drains may
// add more.
const keepFormer = 64

// Again is the state of the slice's next attempt.
func (s *SliceState) Again(epoch uint64) SliceState {
	next := SliceState{Region: s.Region, Epoch: epoch, Phase: SlicePending, Former: slices.Clone(s.Former)}
	if s.Node != "" {
		next.Former = append(next.Former, Former{s.Epoch, s.Node, s.Silent})
	}
	next.Former = next.Former[max(0, len(next.Former)-keepFormer):]
	return next
}

// NodeOfAttempt says where the attempt of an epoch was placed; former: it is not the present one. A
// present attempt without a place has node "".
func (s *SliceState) NodeOfAttempt(epoch uint64) (node string, former, ok bool) {
	if epoch == s.Epoch {
		return s.Node, false, true
	}
	for _, f := range s.Former {
		if f.Epoch == epoch {
			return f.Node, true, true
		}
	}
	return "", false, false
}

// SilentAt reports whether the attempt of an epoch is known to have written nothing to its log.
func (s *SliceState) SilentAt(epoch uint64) bool {
	return epoch == s.Epoch && s.Silent || slices.ContainsFunc(s.Former, func(f Former) bool { return f.Epoch == epoch && f.Silent })
}

// Following is the first attempt after epoch that had a place, or the present one.
func (s *SliceState) Following(epoch uint64) uint64 {
	for _, f := range s.Former {
		if f.Epoch > epoch {
			return f.Epoch
		}
	}
	return s.Epoch
}

// Exit is how an attempt ended.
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

// Usage is what the processes of an attempt have consumed.
type Usage struct {
	UserMicros   int64 `json:"user,omitempty"`
	SystemMicros int64 `json:"system,omitempty"`
	PeakMemory   int64 `json:"peak,omitempty"`
}

// Count is what a block has seen, in total.
type Count struct {
	In       int64            `json:"in,omitempty"`
	Out      int64            `json:"out,omitempty"`
	Rejected map[string]int64 `json:"rejected,omitempty"`
	Bytes    int64            `json:"bytes,omitempty"`
	Why      string           `json:"why,omitempty"`
	WhyRows  int64            `json:"why_rows,omitempty"`
	Measures []int64          `json:"measures,omitempty"` // by quality rule of the block; only in state version 2
	Usage    BlockUsage       `json:"usage,omitzero"`     // from state version 3 on
}

// BlockUsage is what a block has taken.
type BlockUsage struct {
	BusyMicros int64 `json:"busy,omitempty"`
	Memory     int64 `json:"memory,omitempty"`
	Spilled    int64 `json:"spilled,omitempty"`
}

// Part is one staged output, stored on a majority of the control nodes.
type Part struct {
	Block  string `json:"block"`
	Slice  string `json:"slice"`
	Rows   int64  `json:"rows"`
	Bytes  int64  `json:"bytes"`
	Digest string `json:"digest"`
	// These are set in endless runs.
	Header int64 `json:"header,omitempty"` // bytes at its start that every part has
	Added  int64 `json:"added,omitempty"`  // when its last row was committed, in seconds since 1970
}

// Position is what the runs of a pipeline have read of a source: the list that the last one began with. It moves in the
// entry that commits the outputs of a run.
type Position struct {
	Digest string `json:"digest,omitempty"`
	Size   int64  `json:"size,omitempty"`
	Run    string `json:"run,omitempty"`
}

// API converts to the API's message, which is nil if nothing was measured.
func (u Usage) API() *apiv1.Usage {
	if u == (Usage{}) {
		return nil
	}
	return &apiv1.Usage{UserMicros: u.UserMicros, SystemMicros: u.SystemMicros, PeakMemory: u.PeakMemory}
}
