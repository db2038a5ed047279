package schedules

import (
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

const prefix = "/schedule/"

func key(herd, name string) string { return prefix + herd + "/" + name }

// Schedule is a pipeline that runs on a calendar, or when tables change. It is keyed by herd and name.
type Schedule struct {
	Definition
	Owner Owner     `json:"owner"`
	Added time.Time `json:"added"`
	// Changed is the time of the last command that changed more than the progress.
	Changed time.Time `json:"changed"`
	// Paused is set if a user paused the schedule.
	Paused bool `json:"paused,omitempty"`
	// Stopped is set if the owner is no longer allowed to run the schedule, and holds the reason.
	Stopped string `json:"stopped,omitempty"`
	Progress
}

// Definition specifies what a schedule runs, and when.
type Definition struct {
	Herd   string            `json:"herd"`
	Name   string            `json:"name"` // the pipeline's name
	Bundle string            `json:"bundle"`
	Params map[string]string `json:"params,omitempty"`
	Inputs []Input           `json:"inputs,omitempty"`

	Times   string `json:"times"` // this and the next three fields are as in plan.Schedule
	Zone    string `json:"zone,omitempty"`
	Missed  string `json:"missed"`
	Overlap string `json:"overlap"`
	// HasScheduledParam is set if the pipeline has the parameter plan.Scheduled.
	HasScheduledParam bool `json:"takes_time,omitempty"`
	// Terms holds the scheduling options for each of the schedule's runs. The field requires state version 3.
	Terms *apiv1.RunTerms `json:"terms,omitempty"`
	// On is as in plan.Schedule. Writes lists the pipeline's tables if it has On
	// or Partitioned.
	On          []string           `json:"on,omitempty"`
	Writes      []string           `json:"writes,omitempty"`
	Partitioned *plan.Partitioning `json:"partitioned,omitempty"`
	// Reads is Plan.PartitionInputs.
	Reads plan.PartitionInputs `json:"reads,omitzero"`
	// Publishes is like Writes for the datasets in other systems. A parameter that differs between runs is a wildcard.
	Publishes []string `json:"publishes,omitempty"`
	// Project is the name of the project that has applied the schedule.
	Project string `json:"project,omitempty"`
}

// isManual reports whether nothing ever makes the schedule due. Only a project has such schedules.
func (d *Definition) isManual() bool { return d.Times == "" && len(d.On) == 0 && d.Partitioned == nil }

// Input is a file that one of the pipeline's sources reads.
type Input struct {
	Block  string `json:"block"`
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
	File   string `json:"file,omitempty"`
	URI    string `json:"uri,omitempty"`
}

// Owner is the identity on whose behalf a schedule submits runs.
type Owner struct {
	// By is the principal who added the schedule, if a service account owns it.
	By string `json:"by,omitempty"`

	Principal string `json:"principal"`
	Key       string `json:"key,omitempty"` // fingerprint of an operator's key, or the service account's Incarnation, which changes if the account is recreated
}

// Progress records which due times a schedule has processed.
type Progress struct {
	// Done is the time up to which all due times have been processed, except for the due time in Deferred.
	Done time.Time `json:"done"`
	// Deferred is a due time whose run is deferred until the previous run finishes, or zero.
	Deferred time.Time `json:"waits,omitzero"`
	// Run is the ID of the most recent run, and RunTime is that run's due time.
	Run     string    `json:"run,omitempty"`
	RunTime time.Time `json:"run_time,omitzero"`
	// SkipReason is the reason why the last due time produced no run. It is empty if a run was or will be submitted.
	SkipReason string `json:"why,omitempty"`
	// Seen is the log index up to which the changes of the tables in On have a run, or have had one rejected.
	Seen uint64 `json:"seen,omitempty"`

	// A sweep makes the partitions stale that have ended by SweepUntil, unless they have run since the log index
	// SweepCommit. Swept is the last that it has passed.
	SweepUntil  time.Time `json:"sweep_until,omitzero"`
	SweepCommit uint64    `json:"sweep_commit,omitempty"`
	Swept       string    `json:"swept,omitempty"`
}

// Schedule states.
const (
	active  = "active"
	paused  = "paused"
	stopped = "stopped"
)

func (s *Schedule) state() string {
	switch {
	case s.Stopped != "":
		return stopped
	case s.Paused:
		return paused
	}
	return active
}

// blobs returns the digests of the schedule's bundle and inputs.
func (d *Definition) blobs() []string {
	out := []string{d.Bundle}
	for _, in := range d.Inputs {
		out = append(out, in.Digest)
	}
	return out
}

// Read returns a schedule.
//
// Errors: NotFound.
func Read(r barn.Reader, op, herd, name string) (s Schedule, err error) {
	v, ok := r.Get(key(herd, name))
	if !ok {
		return s, errs.E(errs.NotFound, op, "herd %s has no schedule %q", herd, name).WithField("name").WithHint("list the schedules with `runink schedule list`")
	}
	return barn.Decode[Schedule](key(herd, name), v)
}

// List returns a herd's schedules, or those of all herds if herd is empty, sorted by herd and name.
func List(r barn.Reader, herd string) ([]Schedule, error) {
	keyPrefix := prefix
	if herd != "" {
		keyPrefix = key(herd, "")
	}
	return barn.List[Schedule](r, keyPrefix)
}

// HerdInUse returns the reasons why a herd cannot be deleted. It is a hook for package identity.
func HerdInUse(tx *barn.Tx, herd string) (reasons []string) {
	for name := range barn.Names(tx, key(herd, "")) {
		reasons = append(reasons, "it has the schedule "+name)
	}
	return reasons
}
