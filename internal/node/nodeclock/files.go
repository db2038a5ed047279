package nodeclock

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/node/nodecfg"
)

// Files lists the files through which a node's processes share the state of its clock.
type Files struct {
	Saved   string // a lower bound for the current time, in RFC 3339; written by PID 1 and kept across reboots
	State   string // State as JSON; valid for this boot only
	Cluster string // Reading as JSON; written by the agent, or by the server on a node without an agent
	Image   string // the image description, which includes its build time
}

// NodeFiles returns the standard paths on an appliance.
func NodeFiles() Files {
	return Files{Saved: nodecfg.TimeFile, State: nodecfg.ClockFile, Cluster: nodecfg.ClusterTimeFile, Image: nodecfg.ImageFile}
}

// Source is the time source that the clock was last compared with.
type Source string

// Time sources. Once an NTP server has responded, the node ignores other sources until it reboots. Otherwise its
// clock would oscillate between two sources that disagree.
const (
	NTP      Source = "NTP"
	Cluster  Source = "cluster"
	Operator Source = "operator" // the operator who bootstrapped the cluster
)

// State is the clock's synchronization state. The zero value means that the clock has not been compared with any
// source.
type State struct {
	Source Source `json:"source,omitempty"`
	// Confirmed is true if the source knows that its own time is correct.
	Confirmed bool `json:"confirmed,omitempty"`
	// Ahead is how far the clock is still ahead of the source after any correction.
	Ahead time.Duration `json:"ahead,omitempty"`
}

// LoadState returns the saved State, or the zero State if there is none.
func (f Files) LoadState() (State, error) {
	var s State
	err := readJSON(f.State, &s)
	if errors.Is(err, errs.NotFound) {
		return State{}, nil
	}
	return s, err
}

// MaxAhead is how far ahead a clock may be, while it is being slewed back, and still count as correct.
const MaxAhead = 2 * time.Minute

// Confirmed reports whether the clock is known to be correct.
func (f Files) Confirmed() bool {
	s, err := f.LoadState()
	return err == nil && s.Confirmed && s.Ahead <= MaxAhead
}

// SaveState replaces the state atomically.
func (f Files) SaveState(s State) error { return writeJSON(f.State, s) }

// FromImage is the origin that LowerBound returns if the bound is the image's build time. No time source can set the
// clock earlier than that time.
const FromImage = "image"

// LowerBound returns a lower bound for the current time, and the origin of that bound. The bound is the later of the
// image's build time and the time that this node last saved. If neither is available, LowerBound returns the zero
// time.
func (f Files) LowerBound() (bound time.Time, origin string, err error) {
	info, err := nodecfg.LoadImage(f.Image)
	if err != nil && !errors.Is(err, errs.NotFound) {
		return time.Time{}, "", err
	}
	bound, origin = info.Time, FromImage
	data, err := os.ReadFile(f.Saved)
	if errors.Is(err, fs.ErrNotExist) {
		return bound, origin, nil
	}
	const op = "read the saved time"
	if err != nil {
		return bound, origin, errs.E(errs.Internal, op, "%w", err)
	}
	saved, err := time.Parse(time.RFC3339, string(data))
	if err != nil {
		return bound, origin, errs.E(errs.Corrupt, op, "%s: %w", f.Saved, err)
	}
	if saved.After(bound) {
		bound, origin = saved, "saved time"
	}
	return bound, origin, nil
}

// Save saves t as the lower bound for the current time, unless a later time is already saved.
func (f Files) Save(t time.Time) error {
	// If the file is damaged, replace it.
	if bound, _, err := f.LowerBound(); err == nil && !t.After(bound) {
		return nil
	}
	return f.Replace(t)
}

// Replace is like Save, but also overwrites a later time. Use it if the recorded time was wrong.
func (f Files) Replace(t time.Time) error {
	return errs.Classify(errs.Internal, "save the time", fsx.WriteFileAtomic(f.Saved, []byte(t.UTC().Format(time.RFC3339)), 0o600))
}

// CertificateTime returns the time against which the node checks certificate expiry. It falls back to the system
// clock if LowerBound has no result.
func (f Files) CertificateTime() time.Time {
	if bound, _, err := f.LowerBound(); err == nil && !bound.IsZero() {
		return bound
	}
	return time.Now()
}

// certificateCacheTTL is how long a CertificateClock caches its result.
const certificateCacheTTL = 10 * time.Second

// CertificateClock returns a cached version of CertificateTime, for callers that need the time on every request.
func (f Files) CertificateClock() func() time.Time {
	var mu sync.Mutex
	var cachedTime, refreshed time.Time
	return func() time.Time {
		mu.Lock()
		defer mu.Unlock()
		if refreshed.IsZero() || time.Since(refreshed) > certificateCacheTTL {
			cachedTime, refreshed = f.CertificateTime(), time.Now()
		}
		return cachedTime
	}
}

func readJSON(path string, v any) error { return nodecfg.ReadJSON("read the clock state", path, v) }

func writeJSON(path string, v any) error {
	const op = "write the clock state"
	data, err := json.Marshal(v)
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	return errs.Classify(errs.Internal, op, fsx.WriteFileAtomic(path, data, 0o644))
}
