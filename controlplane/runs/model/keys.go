package model

import (
	"fmt"
	"math"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Key prefixes of the tables.
const (
	SpecPrefix     = "/run/spec/"
	StatePrefix    = "/run/state/"
	SlicePrefix    = "/run/slice/"
	LivePrefix     = "/run/live/"
	NewestPrefix   = "/run/newest/"
	PositionPrefix = "/position/"
	RowCountPrefix = "/rowcounts/"
	// IdentityPrefix is followed by the key of a position, of row counts or of a stream. The value is a plan.Identity.
	IdentityPrefix = "/saved-for"
	RunPrefix      = "/run/"
	PlacedPrefix   = "/placed/"
	HerdUsedPrefix = "/herdused/"
	UsePrefix      = "/job/fair/"
	NodePrefix     = "/nodestate/"
)

// LongLeasesKey exists once any node has been granted a long lease.
const LongLeasesKey = "/longleases"

// PurgeKey is written by each erasure. Its revision is DesiredState.purge.
const PurgeKey = "/purge"

// HasLongLeases reports whether LongLeasesKey exists.
func HasLongLeases(r barn.Reader) bool {
	_, ok := r.Get(LongLeasesKey)
	return ok
}

// NewestKey returns the run's key in the index that orders runs by submission time, newest first.
func NewestKey(s *Spec) string {
	return fmt.Sprintf("%s%016x/%s", NewestPrefix, uint64(math.MaxInt64-s.Submitted.UnixNano()), s.ID)
}

// CountRuns returns the number of stored runs, and how many of them are unfinished.
func CountRuns(r barn.Reader) (all, live int) {
	return barn.CountUpTo(r, SpecPrefix, math.MaxInt), barn.CountUpTo(r, LivePrefix, math.MaxInt)
}

// Submitted returns the log index at which an unfinished run was submitted, or 0 for any other run.
func Submitted(r barn.Reader, run string) uint64 {
	v, _ := r.Get(LivePrefix + run)
	return v.Created
}

// LiveBefore reports whether any unfinished run was submitted before the given log index.
func LiveBefore(r barn.Reader, index uint64) (found bool) {
	r.Range(LivePrefix, func(_ string, v barn.Value) bool {
		found = v.Created < index
		return !found
	})
	return found
}

func SliceKey(run, slice string) string { return SlicePrefix + run + "/" + slice }

func PlacedKey(node, run, slice string) string {
	return PlacedPrefix + node + "/" + run + "/" + slice
}

// SplitPlaced is the inverse of PlacedKey.
func SplitPlaced(key string) (node, run, slice string) {
	p := strings.Split(strings.TrimPrefix(key, PlacedPrefix), "/")
	if len(p) != 3 {
		return "", "", ""
	}
	return p[0], p[1], p[2]
}

// ReadRun loads a run's spec and state.
func ReadRun(r barn.Reader, op, id string) (Spec, State, error) {
	spec, ok, err := barn.Get[Spec](r, SpecPrefix+id)
	if err != nil {
		return Spec{}, State{}, err
	}
	if !ok {
		return Spec{}, State{}, RunNotFound(op, id)
	}
	st, _, err := barn.Get[State](r, StatePrefix+id)
	return spec, st, err
}

// RunNotFound returns the error for a run that does not exist, or that belongs to a herd which the caller cannot access.
func RunNotFound(op, id string) error {
	return errs.E(errs.NotFound, op, "run %q not found", id).WithField("id").WithHint("list the runs with `runink ps -a`")
}

// SliceStates loads the slices of one region of a run, sorted by name. If region is -1, it loads all slices.
func SliceStates(r barn.Reader, run string, region int) ([]NamedSlice, error) {
	var out []NamedSlice
	prefix := SlicePrefix + run + "/"
	err := barn.Each(r, prefix, func(key string, s SliceState) error {
		if region < 0 || s.Region == region {
			out = append(out, NamedSlice{strings.TrimPrefix(key, prefix), s})
		}
		return nil
	})
	return out, err
}

type NamedSlice struct {
	Name string
	SliceState
}
