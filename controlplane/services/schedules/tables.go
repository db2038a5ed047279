package schedules

import (
	"encoding/json"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

const prefix = "/schedule/"

func key(herd, name string) string { return prefix + herd + "/" + name }

// Reader is the state to read from: a barn.View or, in a handler, a *barn.Tx.
type Reader interface {
	Get(key string) (barn.Value, bool)
	Range(prefix string, fn func(key string, v barn.Value) bool)
}

// Schedule is a pipeline that runs by calendar. Its herd and name are its key.
type Schedule struct {
	Definition
	Owner Owner     `json:"owner"`
	Added time.Time `json:"added"`
	// Changed is the time of the last command that was not only progress.
	Changed time.Time `json:"changed"`
	// Paused: somebody paused it.
	Paused bool `json:"paused,omitempty"`
	// Stopped says why its owner may not run it any more; empty: they may.
	Stopped string `json:"stopped,omitempty"`
	Progress
}

// Definition is what a schedule runs, and when.
type Definition struct {
	Herd   string            `json:"herd"`
	Name   string            `json:"name"` // of the pipeline
	Bundle string            `json:"bundle"`
	Params map[string]string `json:"params,omitempty"`
	Inputs []Input           `json:"inputs,omitempty"`

	Times   string `json:"times"` // as in plan.Schedule, like what follows
	Zone    string `json:"zone,omitempty"`
	Missed  string `json:"missed"`
	Overlap string `json:"overlap"`
	// TakesTime: the pipeline has the parameter plan.Scheduled.
	TakesTime bool `json:"takes_time,omitempty"`
	// Terms are those of its runs, from state version 3 on.
	Terms *apiv1.RunTerms `json:"terms,omitempty"`
}

// Input is the file that a source of the pipeline reads.
type Input struct {
	Block  string `json:"block"`
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
	File   string `json:"file,omitempty"`
	URI    string `json:"uri,omitempty"`
}

// Owner is in whose name a schedule submits runs.
type Owner struct {
	// By is who added the schedule of a service account.
	By string `json:"by,omitempty"`

	Principal string `json:"principal"`
	Key       string `json:"key,omitempty"` // fingerprint of an operator's key, or incarnation of a service account
}

// Progress is how far a schedule has come.
type Progress struct {
	// Done: every due time up to this one is dealt with, but for Waits.
	Done time.Time `json:"done"`
	// Waits is a due time whose run waits for the end of the run before; zero: none.
	Waits time.Time `json:"waits,omitzero"`
	// Run is the last run, and RunTime the due time that it is for.
	Run     string    `json:"run,omitempty"`
	RunTime time.Time `json:"run_time,omitzero"`
	// Why says why the last due time gave no run; empty: it gave one, or will.
	Why string `json:"why,omitempty"`
}

// States of a schedule.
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

// blobs are the digests that the schedule refers to.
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
func Read(r Reader, op, herd, name string) (s Schedule, err error) {
	v, ok := r.Get(key(herd, name))
	if !ok {
		return s, errs.E(errs.NotFound, op, "herd %s has no schedule %q", herd, name).WithField("name").WithHint("`runink schedule list` shows them")
	}
	return decode(v)
}

// List returns the schedules of a herd, or of all if herd is empty, by herd and name.
func List(r Reader, herd string) (out []Schedule, err error) {
	from := prefix
	if herd != "" {
		from = key(herd, "")
	}
	r.Range(from, func(_ string, v barn.Value) bool {
		var s Schedule
		if s, err = decode(v); err == nil {
			out = append(out, s)
		}
		return err == nil
	})
	return out, err
}

func decode(v barn.Value) (s Schedule, err error) {
	if err = json.Unmarshal(v.Data, &s); err != nil {
		err = errs.E(errs.Corrupt, "read schedule", "%w", err)
	}
	return s, err
}

// HerdInUse lists why a herd may not be deleted. It is for identity's hook.
func HerdInUse(tx *barn.Tx, herd string) (why []string) {
	tx.Range(key(herd, ""), func(k string, _ barn.Value) bool {
		why = append(why, "it has the schedule "+k[len(key(herd, "")):])
		return true
	})
	return why
}
