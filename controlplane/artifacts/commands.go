package artifacts

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Kinds of commands. CmdRegister is of version 1, CmdForget of version 2.
const (
	CmdRegister = "artifacts.register"
	CmdForget   = "artifacts.forget"
)

// Register adds the package's commands to a registry.
func Register(reg *barn.Registry) {
	// Each checkpoint of a stream changes these.
	reg.WatchedBriefly(blobPrefix)
	reg.Unwatched(refPrefix)
	reg.Unwatched(storedPrefix)
	reg.Handle(CmdRegister, 1, register)
	reg.Handle(CmdForget, 1, forgetByTime)
	reg.Handle(CmdForget, 2, forget)
	reg.Handle(CmdSetStore, 1, setStore, barn.Since(3))
}

// registration is the payload of CmdRegister.
type registration struct {
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
	Herd   string `json:"herd"`
}

func register(tx *barn.Tx, m barn.Meta, payload []byte) ([]byte, error) {
	const op = "register blob"
	var p registration
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	tx.Audit(map[string]string{"digest": p.Digest, "herd": p.Herd})
	b, err := own(tx, p.Digest, p.Size, p.Herd)
	if err != nil {
		return nil, err
	}
	b.Time, b.Passing = m.Time, false
	return nil, put(tx, b)
}

// own returns the record of a blob with herd among its owners, for the caller to put. A new record is passing.
func own(tx *barn.Tx, digest string, size int64, herd string) (Blob, error) {
	b, ok, err := Lookup(tx, digest)
	switch {
	case err != nil:
		return b, err
	case ok && b.Size != size:
		return b, errs.E(errs.Corrupt, "register blob", "%s has %d bytes, not %d", digest, b.Size, size)
	case !ok:
		b = Blob{Digest: digest, Size: size, Passing: true}
	}
	i, found := slices.BinarySearch(b.Herds, herd)
	if found {
		return b, nil
	}
	b.Herds = slices.Insert(b.Herds, i, herd)
	return b, charge(tx, size, herd)
}

// forgetting is the payload of CmdForget: collect these unless something refers to them
// or they were registered, for the first time or again, after the log index Upto. Which
// index is old enough the proposer knows by its own clock (see ages); registrations carry the
// clocks of whoever made them, and those are not compared.
type forgetting struct {
	Digests []string `json:"digests"`
	Upto    uint64   `json:"upto"`
}

func forget(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	var p forgetting
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, errs.E(errs.Corrupt, "forget blobs", "%w", err)
	}
	for _, d := range p.Digests {
		if garbage(tx, d, p.Upto) {
			if err := remove(tx, d); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

// forgettingByTime is version 1 of CmdForget, which nobody proposes any more. It compares
// times that different nodes read off their clocks.
type forgettingByTime struct {
	Digests []string  `json:"digests"`
	Before  time.Time `json:"before"`
}

func forgetByTime(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	var p forgettingByTime
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, errs.E(errs.Corrupt, "forget blobs", "%w", err)
	}
	for _, d := range p.Digests {
		b, ok, err := Lookup(tx, d)
		if err != nil {
			return nil, err
		}
		if ok && b.Time.Before(p.Before) && !referred(tx, d) {
			if err := remove(tx, d); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

// garbage reports whether a blob is registered, not since the index upto, and nothing refers
// to it.
func garbage(r Reader, digest string, upto uint64) bool {
	v, ok := r.Get(blobPrefix + digest)
	return ok && v.Rev <= upto && !referred(r, digest)
}

func referred(r Reader, digest string) (yes bool) {
	r.Range(refPrefix+digest+"/", func(string, barn.Value) bool { yes = true; return false })
	return yes
}
