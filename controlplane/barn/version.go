package barn

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// StateVersion is the newest state version that this release supports.
//
// A cluster has a single state version, which determines what its replicas may write: the command kinds, the
// behaviour of their handlers, and the formats of tables and snapshots. It starts at 1, the version of release 0.1.
// A single command raises it once all control nodes support the next version. Replicas of two releases can therefore
// run in one group, and no replica has to read data that it does not support.
//
// Package feature lists what each version adds.
const StateVersion = 6

// MinStateVersion is the oldest state version at which this release serves requests. Older state still opens and its
// log is replayed, but the caller must raise the version before it proposes anything else.
const MinStateVersion = feature.OldestStateVersion

const (
	cmdVersion = "barn.version"
	versionKey = internalPrefix + "version"
)

// stateVersion is the value of versionKey. From version 2 on, it is also stored in the header of tables and
// snapshots.
type stateVersion struct {
	Version uint16 `json:"version"`
	Release string `json:"release"` // the release that raised the version; it and all later releases support the version
}

// versionOf returns the state version of a map. A map without a version record has version 1.
func versionOf(kv *keymap) stateVersion {
	v, ok := kv.Get(versionKey)
	if !ok {
		return stateVersion{Version: 1}
	}
	s, err := parseVersion(v.Data)
	if err != nil {
		panic("barn: " + err.Error()) // unreachable: applyRaise wrote the record, and it is validated whenever a state is loaded
	}
	return s
}

// maxVersionBytes is an upper bound on the size of an encoded stateVersion.
const maxVersionBytes = 4096

func parseVersion(data []byte) (stateVersion, error) {
	var s stateVersion
	if err := json.Unmarshal(data, &s); err != nil {
		return s, fmt.Errorf("cannot parse state version: %w", err)
	}
	if s.Version < 2 {
		return s, fmt.Errorf("invalid stored state version %d", s.Version)
	}
	return s, nil
}

// formatOf returns the format number for tables and snapshots. Format 1 can be read by releases that predate state
// versions.
func formatOf(versioned bool) byte {
	if versioned {
		return 2
	}
	return 1
}

// checkSupported returns an error if the state version is newer than this release supports. source names the origin
// of the state in the error message.
func (s stateVersion) checkSupported(source string) error {
	if s.Version <= StateVersion {
		return nil
	}
	return errs.E(errs.Unimplemented, "open barn", "%s has state version %d, but this release (%s) supports only versions up to %d",
		source, s.Version, buildinfo.Read().Version, StateVersion).
		WithHint("run release %s or later; nothing was changed", s.Release)
}

// version returns the state version of the most recently published state.
func (f *fsm) version() uint16 { return versionOf(f.published.Load().kv).Version }

// StateVersion returns the cluster's state version in this view.
func (v View) StateVersion() uint16 { return versionOf(v.s.kv).Version }

// StateVersion returns the state version under which the command is applied.
func (tx *Tx) StateVersion() uint16 { return versionOf(tx.kv).Version }

// Has reports whether all control nodes support a feature.
func (v View) Has(f feature.Feature) bool { return f.In(v.StateVersion()) }

// Has is the same as View.Has, for use in a handler.
func (tx *Tx) Has(f feature.Feature) bool { return f.In(tx.StateVersion()) }

// Versioned returns the log index at which the state version was first raised above 1, or 0 if it is still 1.
func (v View) Versioned() uint64 { return versionedAt(v.s.kv) }

// Versioned is the same as View.Versioned, for use in a handler.
func (tx *Tx) Versioned() uint64 { return versionedAt(tx.kv) }

func versionedAt(kv *keymap) uint64 {
	v, _ := kv.Get(versionKey)
	return v.Created
}

// RaiseStateVersion permanently raises the cluster's state version. The caller must first ensure that every replica supports the
// version, because a replica that does not will stop at this command. A version that is not higher than the current
// one has no effect.
//
// Errors: those of Propose; errs.Invalid if this release does not support the version.
func (b *Barn) RaiseStateVersion(ctx context.Context, version uint16) error {
	c, err := newRaiseCommand(version)
	if err != nil {
		return err
	}
	_, err = b.Propose(ctx, c)
	return err
}

func newRaiseCommand(version uint16) (Command, error) {
	if version > StateVersion {
		return Command{}, errs.E(errs.Invalid, "raise state version", "this release supports state versions up to %d, not %d", StateVersion, version)
	}
	payload, err := json.Marshal(stateVersion{Version: version, Release: buildinfo.Read().Version})
	if err != nil {
		return Command{}, errs.E(errs.Internal, "raise state version", "%w", err)
	}
	return Command{Kind: cmdVersion, Version: 1, Payload: payload, Principal: "cluster", Time: time.Now()}, nil
}

// applyRaise is the handler for cmdVersion.
func applyRaise(tx *Tx, _ Meta, payload []byte) ([]byte, error) {
	var target stateVersion
	if err := json.Unmarshal(payload, &target); err != nil {
		return nil, errs.E(errs.Invalid, "raise state version", "%w", err)
	}
	tx.Audit(map[string]string{"version": fmt.Sprint(target.Version), "release": target.Release})
	if target.Version > versionOf(tx.kv).Version {
		tx.put(versionKey, bytes.Clone(payload))
	}
	return nil, nil
}

// checkStateVersion returns an error if the cluster's state version is too low for the command.
func (r registration) checkStateVersion(kind string, version func() uint16) error {
	if r.since <= 1 {
		return nil
	}
	current := version()
	if r.since <= current {
		return nil
	}
	// The error kind is deliberately not Unavailable, because clients retry that kind for half a minute.
	return errs.E(errs.Conflict, "propose", "%s requires state version %d, but the cluster has version %d", kind, r.since, current).
		WithHint("upgrade, start or remove the control nodes that run an older release or are unavailable; `runink cluster status` lists them")
}
