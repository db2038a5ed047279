package artifacts

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Command kinds. CmdRegister has version 1, and CmdForget has version 2.
const (
	CmdRegister = "artifacts.register"
	CmdForget   = "artifacts.forget"
)

// Register adds the package's commands to a registry.
func Register(reg *barn.Registry) {
	// These keys change with every checkpoint of a stream.
	reg.IsolateEvents(blobPrefix)
	reg.DisableEvents(refPrefix)
	reg.DisableEvents(usagePrefix)
	reg.Handle(CmdRegister, 1, register)
	reg.Handle(CmdForget, 1, forgetByTime)
	reg.Handle(CmdForget, 2, forget)
	reg.Handle(CmdSetStore, 1, setStore)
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
	b, err := addOwner(tx, p.Digest, p.Size, p.Herd)
	if err != nil {
		return nil, err
	}
	b.Time, b.Temporary = m.Time, false
	return nil, put(tx, b)
}

// addOwner returns the record of a blob with herd added to its owners. The caller must store the record. A new
// record is marked as temporary.
func addOwner(tx *barn.Tx, digest string, size int64, herd string) (Blob, error) {
	b, ok, err := Lookup(tx, digest)
	switch {
	case err != nil:
		return b, err
	case ok && b.Size != size:
		return b, errs.E(errs.Corrupt, "register blob", "%s has %d bytes, not %d", digest, b.Size, size)
	case !ok:
		b = Blob{Digest: digest, Size: size, Temporary: true}
	}
	i, found := slices.BinarySearch(b.Herds, herd)
	if found {
		return b, nil
	}
	b.Herds = slices.Insert(b.Herds, i, herd)
	return b, addUsage(tx, size, herd)
}

// forgetRequest is the payload of CmdForget. The command unregisters the listed blobs, except for those that are
// referenced or were last registered after the log index Upto. The proposer sets Upto to an index that is older than
// the grace period according to its own clock (see indexAges). The timestamps in the registrations are not used,
// because they come from the clocks of different nodes.
type forgetRequest struct {
	Digests []string `json:"digests"`
	Upto    uint64   `json:"upto"`
}

func forget(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	var p forgetRequest
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, errs.E(errs.Corrupt, "unregister blobs", "%w", err)
	}
	return nil, EraseUnused(tx, p.Digests, p.Upto)
}

// forgetByTimeRequest is the payload of version 1 of CmdForget, which is no longer proposed. That version compares
// timestamps from the clocks of different nodes.
type forgetByTimeRequest struct {
	Digests []string  `json:"digests"`
	Before  time.Time `json:"before"`
}

func forgetByTime(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	var p forgetByTimeRequest
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, errs.E(errs.Corrupt, "unregister blobs", "%w", err)
	}
	for _, d := range p.Digests {
		b, ok, err := Lookup(tx, d)
		if err != nil {
			return nil, err
		}
		if ok && b.Time.Before(p.Before) && !isReferenced(tx, d) {
			if err := remove(tx, d); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

// IsUnused reports whether a blob is unreferenced and was last registered at or before the log index maxIndex.
func IsUnused(r barn.Reader, digest string, maxIndex uint64) bool {
	v, ok := r.Get(blobPrefix + digest)
	return ok && v.Rev <= maxIndex && !isReferenced(r, digest)
}

func isReferenced(r barn.Reader, digest string) bool { return barn.Any(r, refPrefix+digest+"/") }
