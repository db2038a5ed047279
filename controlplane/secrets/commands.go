package secrets

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/trust/seal"
)

// Options holds the callbacks through which the handlers check herds and the cluster record, which another package
// owns. Both functions run inside a handler, so they must be deterministic.
type Options struct {
	// HerdExists reports whether a herd exists.
	HerdExists func(tx *barn.Tx, herd string) bool
	// MaySeal returns an error if a value was sealed with a key-encryption key that the cluster has retired.
	MaySeal func(tx *barn.Tx, box seal.Box) error
}

// Register adds the package's commands to a registry.
func Register(reg *barn.Registry, o Options) {
	registerSealed(reg, 1, o.HerdExists, func(*barn.Tx, seal.Box) error { return nil })
	registerSealed(reg, keyCheckVersion, o.HerdExists, o.MaySeal)
	reg.Handle(CmdDelete, 1, remove)
	reg.Handle(CmdLimit, 1, barn.JSONHandler(setLimit), barn.Since(feature.SecretLimits.Version()))
	reg.Handle(CmdRead, 1, recordRead)
	reg.Handle(CmdOpenRejected, 1, recordOpen)
	reg.Handle(CmdReseal, 1, reseal)
}

// registerSealed registers one version of the commands that store a sealed value.
func registerSealed(reg *barn.Registry, version uint16, herdExists func(*barn.Tx, string) bool, maySeal func(*barn.Tx, seal.Box) error) {
	reg.Handle(CmdPut, version, func(tx *barn.Tx, m barn.Meta, payload []byte) ([]byte, error) {
		return put(tx, m, payload, herdExists, maySeal)
	})
	reg.Handle(CmdHerdKey, version, func(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
		return putHerdKey(tx, payload, herdExists, maySeal)
	})
}

// keyCheckVersion is the version of CmdPut and CmdHerdKey that checks which key the value was sealed with. Version 1 remains for stored logs.
const keyCheckVersion = 2

// HerdInUse returns one reason for each secret that prevents a herd from being deleted.
func HerdInUse(tx *barn.Tx, herd string) (reasons []string) {
	for key, v := range barn.Scan(tx, prefix+herd+"/") {
		if rec, err := decode(key, v); err != nil || !rec.Deleted {
			reasons = append(reasons, "secret "+strings.TrimPrefix(key, prefix+herd+"/")+" belongs to it")
		}
	}
	return reasons
}

type putPayload struct {
	Herd    string   `json:"herd"`
	Path    string   `json:"path"`
	Version uint64   `json:"version"`
	Box     seal.Box `json:"box"`
}

type putResult struct {
	Version uint64    `json:"version"`
	Updated time.Time `json:"updated"`
}

// put stores a sealed value, provided that it was sealed for the secret's next version. The version is part of the
// context to which the ciphertext is bound.
func put(tx *barn.Tx, m barn.Meta, payload []byte, herdExists func(*barn.Tx, string) bool, maySeal func(*barn.Tx, seal.Box) error) ([]byte, error) {
	const op = "put secret"
	var p putPayload
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	tx.Audit(map[string]string{"herd": p.Herd, "path": p.Path, "version": strconv.FormatUint(p.Version, 10)})
	if !herdExists(tx, p.Herd) {
		return nil, errs.E(errs.NotFound, op, "herd %q not found", p.Herd).WithField("herd").WithHint("list the herds with `runink herd list`")
	}
	if err := maySeal(tx, p.Box); err != nil {
		return nil, err
	}
	old, _, err := read(tx, p.Herd, p.Path)
	if err != nil {
		return nil, err
	}
	if p.Version != old.Version+1 {
		return nil, errs.E(errs.Conflict, op, "version %d was written concurrently", old.Version).WithField(p.Path).WithHint("try again")
	}
	data, err := json.Marshal(record{Version: p.Version, Updated: m.Time, Box: p.Box})
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	tx.Put(prefix+p.Herd+"/"+p.Path, data)
	return json.Marshal(putResult{p.Version, m.Time})
}

type deletePayload struct {
	Herd string `json:"herd"`
	Path string `json:"path"`
}

func remove(tx *barn.Tx, m barn.Meta, payload []byte) ([]byte, error) {
	const op = "delete secret"
	var p deletePayload
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	tx.Audit(map[string]string{"herd": p.Herd, "path": p.Path})
	old, ok, err := read(tx, p.Herd, p.Path)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, secretNotFound(op, p.Herd, p.Path)
	}
	return []byte("{}"), barn.Put(tx, prefix+p.Herd+"/"+p.Path, record{Version: old.Version, Updated: m.Time, Deleted: true})
}

// recordRead writes nothing, and exists only so that the read appears in the audit log. It returns the sealed values
// as of that log entry.
func recordRead(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	const op = "read secret"
	var r Read
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	found := make(map[string]record, len(r.Paths))
	var versions []string
	for _, path := range r.Paths {
		rec, ok, err := read(tx, r.Herd, path)
		if err != nil {
			return nil, err
		}
		if !ok {
			tx.Audit(map[string]string{"herd": r.Herd, "run": r.Run, "slice": r.Slice, "missing": path})
			return nil, secretNotFound(op, r.Herd, path)
		}
		if err := checkUse(tx, r.Herd, path, r.Use); err != nil { // The limit is newer than the run. See Open for the kind.
			tx.Audit(map[string]string{"herd": r.Herd, "run": r.Run, "slice": r.Slice, "refused": path})
			return nil, errs.E(errs.NotFound, op, "%v", err).WithField(path).WithHint("%s", errs.HintOf(err))
		}
		found[path] = rec
		versions = append(versions, fmt.Sprintf("%s@%d", path, rec.Version))
	}
	tx.Audit(map[string]string{
		"herd": r.Herd, "run": r.Run, "slice": r.Slice, "epoch": strconv.FormatUint(r.Epoch, 10),
		"secrets": strings.Join(versions, " "),
	})
	return json.Marshal(found)
}

func secretNotFound(op, herd, path string) error {
	return errs.E(errs.NotFound, op, "herd %s has no secret %q", herd, path).WithField(path).
		WithHint("runink secret put --herd %s %s", herd, path)
}
