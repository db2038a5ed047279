// Package retention stores the retention settings of the control plane, which apply to finished runs, lineage, audit
// records, logs and job accounting. The settings are stored in Barn under /retention. The packages that own those
// records do the deleting.
package retention

import (
	"cmp"
	"encoding/json"
	"math"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Settings holds the retention limits. A zero field means the default.
type Settings struct {
	RunSeconds     int64 `json:"run_seconds,omitempty"`     // measured from the end of a run
	Runs           int64 `json:"runs,omitempty"`            // number of finished runs
	LineageSeconds int64 `json:"lineage_seconds,omitempty"` // measured from the commit of a run
	AuditRecords   int64 `json:"audit_records,omitempty"`
	LogBytes       int64 `json:"log_bytes,omitempty"`   // logs of finished slices, per node
	JobSeconds     int64 `json:"job_seconds,omitempty"` // measured from the end of a batch job; the default is forever
}

// Change is the payload of CmdSet. A nil field leaves its setting unchanged.
type Change struct {
	RunSeconds     *int64 `json:"run_seconds,omitempty"`
	Runs           *int64 `json:"runs,omitempty"`
	LineageSeconds *int64 `json:"lineage_seconds,omitempty"`
	AuditRecords   *int64 `json:"audit_records,omitempty"`
	LogBytes       *int64 `json:"log_bytes,omitempty"`
	JobSeconds     *int64 `json:"job_seconds,omitempty"`
}

const day = 24 * 60 * 60

// Defaults are the settings of a cluster whose retention has not been configured.
var Defaults = Settings{RunSeconds: 90 * day, Runs: 100_000, LineageSeconds: 400 * day, AuditRecords: barn.DefaultAuditLimit, LogBytes: 256 << 20}

// Forever is a retention period, in seconds, that is effectively unlimited. It is a whole number of days, so that
// older clients can display it.
const Forever = 36500 * day

// firstRunIndex is the lowest log index at which a run can be submitted. Raft starts with three entries, and the
// bootstrap, a herd and a bundle each need one more. A cluster that is bootstrapped with a later state version
// raises the version before this index.
const firstRunIndex = 7

// defaults returns Defaults, unless the cluster was in use at state version 1. That version keeps runs and lineage
// forever, and an upgrade must not delete anything that the previous release kept.
func defaults(r Reader) Settings {
	s := Defaults
	if raisedAt := r.Versioned(); raisedAt == 0 || raisedAt > firstRunIndex {
		s.RunSeconds, s.Runs, s.LineageSeconds = Forever, math.MaxInt64, Forever
	}
	return s
}

// minimums holds the lowest allowed value of each setting. Without them, a typo could delete the very records that
// an operator needs in order to notice the mistake.
var minimums = Settings{RunSeconds: 60 * 60, Runs: 100, LineageSeconds: 60 * 60, AuditRecords: 1000, LogBytes: 1 << 20, JobSeconds: 60 * 60}

const key = "/retention"

// CmdSet is the kind of the command that changes the settings. It has version 1.
const CmdSet = "retention.set"

// Reader is the state to read from: a barn.View or, in a handler, a *barn.Tx.
type Reader interface {
	Get(key string) (barn.Value, bool)
	Versioned() uint64
}

// Register adds the package's command to a registry.
func Register(reg *barn.Registry) { reg.Handle(CmdSet, 1, set) }

// Read returns the settings, with defaults filled in.
func Read(r Reader) (Settings, error) {
	s, err := readStored(r)
	if err != nil {
		return s, err
	}
	fallback := defaults(r)
	for i, f := range s.fields() {
		if *f.v == 0 {
			*f.v = *fallback.fields()[i].v
		}
	}
	return s, nil
}

// readStored returns the explicitly configured settings. Unset fields are 0.
func readStored(r Reader) (s Settings, err error) {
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

// Check returns an error if a setting is below its minimum.
func (s Settings) Check() error {
	for i, f := range s.fields() {
		if minimum := *minimums.fields()[i].v; *f.v != 0 && *f.v < minimum {
			return errs.E(errs.Invalid, "set retention", "%d is below the minimum of %d", *f.v, minimum).WithField(f.name).WithHint("use 0 for the default")
		}
	}
	return nil
}

func set(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	const op = "set retention"
	s, err := readStored(tx)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(payload, &s); err != nil { // the payload is a Change, which has the same JSON field names as Settings
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	if err := s.Check(); err != nil {
		return nil, err
	}
	tx.Audit(map[string]string{"settings": string(payload)})
	if err := barn.Put(tx, key, s); err != nil {
		return nil, err
	}
	effective, err := Read(tx)
	if err != nil {
		return nil, err
	}
	tx.SetAuditLimit(int(effective.AuditRecords))
	return nil, nil
}

// KeepsOnlyCopies reports whether runs that hold the only copy of rows outlast the age limit. An operator who has set that
// limit may need it for personal data, so it then applies to all runs.
func KeepsOnlyCopies(r Reader) (bool, error) {
	s, err := readStored(r)
	return s.RunSeconds == 0, err
}

// RunAge returns how long a finished run is kept.
func (s Settings) RunAge() time.Duration { return duration(s.RunSeconds) }

// LineageAge returns how long the lineage of a committed run is kept.
func (s Settings) LineageAge() time.Duration { return duration(s.LineageSeconds) }

// JobAge returns how long the accounting record of a finished batch job is kept.
func (s Settings) JobAge() time.Duration { return duration(cmp.Or(s.JobSeconds, math.MaxInt64)) }

// duration converts seconds to a Duration. It clamps the result to the maximum of 292 years, because a user may
// enter a huge number to mean forever.
func duration(seconds int64) time.Duration {
	return time.Duration(min(seconds, math.MaxInt64/int64(time.Second))) * time.Second
}

// Cutoff computes the time before which records have expired. It returns the earliest cutoff seen during the last
// hour, as measured by the monotonic clock. If the wall clock is set ahead by mistake, records are therefore not
// deleted immediately.
type Cutoff struct {
	samples []cutoffSample
}

type cutoffSample struct {
	at     time.Time // monotonic
	cutoff time.Time
}

// confirmDelay is how long a wall clock reading must have been observed before it can cause a deletion.
const confirmDelay = time.Hour

// At returns the cutoff for the given maximum age: records from before the cutoff have expired. It returns false
// until the clock has been observed for confirmDelay.
func (c *Cutoff) At(now time.Time, age time.Duration) (time.Time, bool) {
	cutoff := now.Round(0).Add(-age)
	c.samples = append(c.samples, cutoffSample{now, cutoff})
	for len(c.samples) > 1 && now.Sub(c.samples[1].at) >= confirmDelay {
		c.samples = c.samples[1:]
	}
	if now.Sub(c.samples[0].at) < confirmDelay {
		return time.Time{}, false
	}
	for _, s := range c.samples {
		if s.cutoff.Before(cutoff) {
			cutoff = s.cutoff
		}
	}
	return cutoff, true
}
