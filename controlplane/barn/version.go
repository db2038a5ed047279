package barn

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/internal/errs"
)

// StateVersion is the newest state version that this release understands.
//
// The cluster has one state version, which says what its replicas may write: kinds of commands, what
// their handlers do, and the formats of tables and snapshots. It begins at 1, what release 76f79f6
// understands, and is raised by one command when every control node understands the next. So replicas
// of two releases work in one group, and none reads what it does not know.
//
// What belongs to a version:
//   - 2: the cluster's state version itself, in tables and snapshots; retention, runs that are deleted,
//     operators on record, schedules, notices, sessions of people who log in, authorities and keys that seal secrets that
//     are replaced, logs that are stored with their runs.
//   - 3: quotas of stored bytes, audit records that are held for each herd, herds that are deleted with all they own,
//     time and memory of blocks, the terms and the use of pipelines in the queue, their GPUs and their accounting.
//   - 4: holds and updates of single elements of arrays, jobs with routable addresses, streams that release what other systems
//     keep for them, disks that are resealed, and revoked boot programs.
const StateVersion = 4

const (
	cmdVersion = "barn.version"
	versionKey = internalPrefix + "version"
)

// stateVersion is the value of versionKey, and what tables and snapshots of version 2 and later begin with.
type stateVersion struct {
	Version uint16 `json:"version"`
	Release string `json:"release"` // that raised it: who needs a program for it takes this one or a later one
}

// versionOf is the state version of a map. One without a version has the first.
func versionOf(kv *keymap) stateVersion {
	v, ok := kv.Get(versionKey)
	if !ok {
		return stateVersion{Version: 1}
	}
	s, err := parseVersion(v.Data)
	if err != nil {
		panic("barn: " + err.Error()) // raise wrote it, and whatever reads a state checks it
	}
	return s
}

// maxVersionBytes is more than a stateVersion ever takes.
const maxVersionBytes = 4096

func parseVersion(data []byte) (stateVersion, error) {
	var s stateVersion
	if err := json.Unmarshal(data, &s); err != nil {
		return s, fmt.Errorf("the state version does not parse: %w", err)
	}
	if s.Version < 2 {
		return s, fmt.Errorf("%d is no state version that is written down", s.Version)
	}
	return s, nil
}

// formatOf is the format of tables and snapshots: 1 is what a release reads that knows of no state
// versions.
func formatOf(versioned bool) byte {
	if versioned {
		return 2
	}
	return 1
}

// understood fails for a state that a later release wrote.
func (s stateVersion) understood(what string) error {
	if s.Version <= StateVersion {
		return nil
	}
	return errs.E(errs.Unimplemented, "open barn", "%s has state version %d, and this release (%s) understands versions up to %d",
		what, s.Version, buildinfo.Read().Version, StateVersion).
		WithHint("start release %s or a later one; nothing was changed", s.Release)
}

// version is the state version that was published last.
func (f *fsm) version() uint16 { return versionOf(f.published.Load().kv).Version }

// StateVersion is the state version of the cluster at this view.
func (v View) StateVersion() uint16 { return versionOf(v.s.kv).Version }

// StateVersion is the state version that the command is applied under.
func (tx *Tx) StateVersion() uint16 { return versionOf(tx.kv).Version }

// Versioned is the log index at which the state left version 1, or 0 while it has that version.
func (v View) Versioned() uint64 { return versioned(v.s.kv) }

// Versioned is as that of a View.
func (tx *Tx) Versioned() uint64 { return versioned(tx.kv) }

func versioned(kv *keymap) uint64 {
	v, _ := kv.Get(versionKey)
	return v.Created
}

// Raise sets the cluster's state version, for good. The caller has made sure that every replica
// understands it: one that does not stops at this command. Lower and equal versions change nothing.
//
// Errors: those of Propose; errs.Invalid for a version that this release does not understand.
func (b *Barn) Raise(ctx context.Context, to uint16) error {
	c, err := raising(to)
	if err != nil {
		return err
	}
	_, err = b.Propose(ctx, c)
	return err
}

func raising(to uint16) (Command, error) {
	if to > StateVersion {
		return Command{}, errs.E(errs.Invalid, "raise state version", "this release understands versions up to %d, not %d", StateVersion, to)
	}
	payload, err := json.Marshal(stateVersion{Version: to, Release: buildinfo.Read().Version})
	if err != nil {
		return Command{}, errs.E(errs.Internal, "raise state version", "%w", err)
	}
	return Command{Kind: cmdVersion, Version: 1, Payload: payload, Principal: "cluster", Time: time.Now()}, nil
}

// raise is the handler of cmdVersion.
func raise(tx *Tx, _ Meta, payload []byte) ([]byte, error) {
	var to stateVersion
	if err := json.Unmarshal(payload, &to); err != nil {
		return nil, errs.E(errs.Invalid, "raise state version", "%w", err)
	}
	tx.Audit(map[string]string{"version": fmt.Sprint(to.Version), "release": to.Release})
	if to.Version > versionOf(tx.kv).Version {
		tx.put(versionKey, bytes.Clone(payload))
	}
	return nil, nil
}

// allowed fails for a command that the cluster's state version does not have yet.
func (r registration) allowed(kind string, version func() uint16) error {
	if r.since <= 1 {
		return nil
	}
	has := version()
	if r.since <= has {
		return nil
	}
	// Not Unavailable: clients try that again for half a minute.
	return errs.E(errs.Conflict, "propose", "%s needs state version %d, and the cluster has %d", kind, r.since, has).
		WithHint("some control nodes run an older release or are away, and `runink cluster status` names them: upgrade, start or remove them first")
}
