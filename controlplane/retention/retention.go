// Package retention owns how long the control plane keeps what is over: ended runs, lineage, audit records,
// logs and the accounting of jobs. It holds the settings, in Barn below /retention; the owners of the records delete them by it.
package retention

import (
	"cmp"
	"encoding/json"
	"math"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Settings say how much is kept. A zero field has its default.
type Settings struct {
	RunSeconds     int64 `json:"run_seconds,omitempty"`     // since a run ended
	Runs           int64 `json:"runs,omitempty"`            // ended ones
	LineageSeconds int64 `json:"lineage_seconds,omitempty"` // since a run was committed
	AuditRecords   int64 `json:"audit_records,omitempty"`
	LogBytes       int64 `json:"log_bytes,omitempty"`   // of ended slices, on each node
	JobSeconds     int64 `json:"job_seconds,omitempty"` // since a batch job ended; the default is for ever
}

// Change is the payload of CmdSet: what is nil stays as it is.
type Change struct {
	RunSeconds     *int64 `json:"run_seconds,omitempty"`
	Runs           *int64 `json:"runs,omitempty"`
	LineageSeconds *int64 `json:"lineage_seconds,omitempty"`
	AuditRecords   *int64 `json:"audit_records,omitempty"`
	LogBytes       *int64 `json:"log_bytes,omitempty"`
	JobSeconds     *int64 `json:"job_seconds,omitempty"`
}

const day = 24 * 60 * 60

// Defaults are what a cluster keeps that was told nothing.
var Defaults = Settings{RunSeconds: 90 * day, Runs: 100_000, LineageSeconds: 400 * day, AuditRecords: barn.AuditKept, LogBytes: 256 << 20}

// ForEver is an age in seconds that nothing reaches. It is a whole number of days, which older commands can show.
const ForEver = 36500 * day

// firstRun is the lowest log index at which a run can be submitted. Raft begins with three entries, and the founding, a herd
// and a bundle need one each. A cluster that is founded with a later state version has it before that index.
const firstRun = 7

// defaults returns Defaults, except for a cluster that was used at state version 1. That version keeps runs and lineage
// for ever, and an upgrade deletes nothing that the former release kept.
func defaults(r Reader) Settings {
	s := Defaults
	if at := r.Versioned(); at == 0 || at > firstRun {
		s.RunSeconds, s.Runs, s.LineageSeconds = ForEver, math.MaxInt64, ForEver
	}
	return s
}

// least keeps a slip of the hand from deleting what is needed to see it.
var least = Settings{RunSeconds: 60 * 60, Runs: 100, LineageSeconds: 60 * 60, AuditRecords: 1000, LogBytes: 1 << 20, JobSeconds: 60 * 60}

const key = "/retention"

// CmdSet is the kind of the command that changes the settings, of version 1.
const CmdSet = "retention.set"

// Reader is the state to read from: a barn.View or, in a handler, a *barn.Tx.
type Reader interface {
	Get(key string) (barn.Value, bool)
	Versioned() uint64
}

// Register adds the package's command to a registry.
func Register(reg *barn.Registry) { reg.Handle(CmdSet, 1, set, barn.Since(2)) }

// Read returns the settings, with defaults filled in.
func Read(r Reader) (Settings, error) {
	s, err := stored(r)
	if err != nil {
		return s, err
	}
	usual := defaults(r)
	for i, f := range s.fields() {
		if *f.v == 0 {
			*f.v = *usual.fields()[i].v
		}
	}
	return s, nil
}

// stored returns what was set, 0 where nothing was.
func stored(r Reader) (s Settings, err error) {
	if v, ok := r.Get(key); ok {
		if err := json.Unmarshal(v.Data, &s); err != nil {
			return s, errs.E(errs.Corrupt, "read retention", "%w", err)
		}
	}
	return s, nil
}

type field struct {
	name string
	v    *int64
}

func (s *Settings) fields() []field {
	return []field{
		{"run_seconds", &s.RunSeconds},
		{"runs", &s.Runs},
		{"lineage_seconds", &s.LineageSeconds},
		{"audit_records", &s.AuditRecords},
		{"log_bytes", &s.LogBytes},
		{"job_seconds", &s.JobSeconds},
	}
}

// Check refuses settings that keep too little to work with.
func (s Settings) Check() error {
	for i, f := range s.fields() {
		if low := *least.fields()[i].v; *f.v != 0 && *f.v < low {
			return errs.E(errs.Invalid, "set retention", "%d is less than %d", *f.v, low).WithField(f.name).WithHint("0 means the default")
		}
	}
	return nil
}

func set(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	const op = "set retention"
	s, err := stored(tx)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(payload, &s); err != nil { // a Change: it has the names of the settings
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	if err := s.Check(); err != nil {
		return nil, err
	}
	tx.Audit(map[string]string{"settings": string(payload)})
	data, err := json.Marshal(s)
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	tx.Put(key, data)
	now, err := Read(tx)
	if err != nil {
		return nil, err
	}
	tx.KeepAudit(int(now.AuditRecords))
	return nil, nil
}

// RunAge is how long an ended run is kept.
func (s Settings) RunAge() time.Duration { return duration(s.RunSeconds) }

// LineageAge is how long the lineage of a committed run is kept.
func (s Settings) LineageAge() time.Duration { return duration(s.LineageSeconds) }

// JobAge is how long the accounting keeps a batch job that has ended.
func (s Settings) JobAge() time.Duration { return duration(cmp.Or(s.JobSeconds, math.MaxInt64)) }

// duration is the longest one, 292 years, for whoever means for ever by a larger number.
func duration(seconds int64) time.Duration {
	return time.Duration(min(seconds, math.MaxInt64/int64(time.Second))) * time.Second
}

// Cutoff says before which time something is old. It is that of an hour ago, by a monotonic clock, if that was
// earlier: a clock that is set ahead by mistake deletes nothing at once.
type Cutoff struct {
	seen []cutoffSeen
}

type cutoffSeen struct {
	at  time.Time // monotonic
	old time.Time
}

// confirm is how long a clock must have said the same before something is deleted by it.
const confirm = time.Hour

// At returns the time before which things of an age are old, false while the clock was not followed for long
// enough.
func (c *Cutoff) At(now time.Time, age time.Duration) (time.Time, bool) {
	old := now.Round(0).Add(-age)
	c.seen = append(c.seen, cutoffSeen{now, old})
	for len(c.seen) > 1 && now.Sub(c.seen[1].at) >= confirm {
		c.seen = c.seen[1:]
	}
	if now.Sub(c.seen[0].at) < confirm {
		return time.Time{}, false
	}
	for _, s := range c.seen {
		if s.old.Before(old) {
			old = s.old
		}
	}
	return old, true
}
