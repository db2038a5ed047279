package secrets

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/trust/seal"
)

const herdKeyPrefix = "/herdkey/"

// Command kinds for herd keys.
const (
	CmdHerdKey      = "secrets.herd_key"
	CmdOpenRejected = "secrets.open_rejected"
)

// herdKey is a herd's key pair as stored in Barn.
type herdKey struct {
	Public []byte   `json:"public"`
	Box    seal.Box `json:"box"` // the sealed private key
	// Older holds the private keys of earlier pairs, newest first. They are needed to open the rows of earlier runs.
	Older []seal.Box `json:"older,omitempty"`
}

func herdKeyContext(herd string) []string { return []string{"herd key", herd} }

// HerdKey returns a herd's public key, and creates the key pair on first use.
//
// Errors: NotFound if the herd does not exist.
func (s *Store) HerdKey(ctx context.Context, principal, herd string) ([]byte, error) {
	v, err := s.barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	if k, ok, err := readHerdKey(v, herd); err != nil || ok {
		return k.Public, err
	}
	kek, err := s.keys.Sealing(v)
	if err != nil {
		return nil, err
	}
	p := herdKeyPayload{Herd: herd}
	if p.Key, err = newHerdKey(kek, herd); err != nil {
		return nil, err
	}
	// The command needs no request ID to be idempotent, because the first stored key wins.
	var current herdKey
	if err := s.propose(ctx, principal, "", CmdHerdKey, keyCheckVersion, p, &current); err != nil {
		return nil, err
	}
	return current.Public, nil
}

// MaskKey returns a herd's key for the tokenize mask. It is derived from the herd's first private key, so that
// tokens do not change when keys are rotated.
//
// Errors: NotFound if HerdKey has never been called for the herd.
func (s *Store) MaskKey(r barn.Reader, herd string) ([]byte, error) {
	const op = "read masking key"
	k, ok, err := readHerdKey(r, herd)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.E(errs.NotFound, op, "herd %s has no key", herd).WithHint("submit the run again")
	}
	first := k.Box
	if n := len(k.Older); n > 0 {
		first = k.Older[n-1]
	}
	private, err := s.keys.Open(first, herdKeyContext(herd)...)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	key, err := hkdf.Key(sha256.New, private, nil, "runink mask tokenize", sha256.Size)
	return key, errs.Wrap(op, err)
}

func newHerdKey(kek seal.KEK, herd string) (herdKey, error) {
	pair, err := seal.NewKeyPair()
	if err != nil {
		return herdKey{}, err
	}
	box, err := kek.Seal(pair.Private, herdKeyContext(herd)...)
	return herdKey{Public: pair.Public, Box: box}, err
}

type herdKeyPayload struct {
	Herd string  `json:"herd"`
	Key  herdKey `json:"key"`
}

// putHerdKey stores the key if the herd does not have one yet, and returns the herd's key.
func putHerdKey(tx *barn.Tx, payload []byte, herdExists func(*barn.Tx, string) bool, maySeal func(*barn.Tx, seal.Box) error) ([]byte, error) {
	const op = "create herd key"
	var p herdKeyPayload
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	tx.Audit(map[string]string{"herd": p.Herd})
	if !herdExists(tx, p.Herd) {
		return nil, errs.E(errs.NotFound, op, "herd %q not found", p.Herd).WithField("herd").WithHint("list the herds with `runink herd list`")
	}
	if err := maySeal(tx, p.Key.Box); err != nil {
		return nil, err
	}
	k, ok, err := readHerdKey(tx, p.Herd)
	if err != nil {
		return nil, err
	}
	if !ok {
		k = p.Key
	}
	data, err := json.Marshal(k)
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	if !ok {
		tx.Put(herdKeyPrefix+p.Herd, data)
	}
	return data, nil
}

// HerdDeleted deletes a herd's key, from state version 3 on. A new herd with the same name then cannot open the old
// rows, and produces different masking tokens.
func HerdDeleted(tx *barn.Tx, _ barn.Meta, herd string) error {
	if tx.Has(feature.HerdPurge) {
		tx.Delete(herdKeyPrefix + herd)
		limits.DeleteAll(tx, herd+"/")
	}
	return nil
}

func readHerdKey(r barn.Reader, herd string) (herdKey, bool, error) {
	var k herdKey
	v, ok := r.Get(herdKeyPrefix + herd)
	if !ok {
		return k, false, nil
	}
	if err := json.Unmarshal(v.Data, &k); err != nil {
		return k, false, errs.E(errs.Corrupt, "read herd key", "%w", err).WithField(herd)
	}
	return k, true, nil
}

// RejectedRows identifies the rejected rows that a user wants to read.
type RejectedRows struct {
	Herd  string `json:"herd"`
	Run   string `json:"run"`
	Block string `json:"block"` // the dead-letter file
}

// OpenRejected returns an opener for the rejected rows of a run, which were sealed with seal.NewRowSealer(key, herd,
// run). It returns only after its audit record has been committed, and must be called on the leader. The caller must
// check that principal is allowed to read the rows.
//
// Errors: NotFound if the herd has no key, which means that no rows were ever sealed for it.
func (s *Store) OpenRejected(ctx context.Context, principal string, o RejectedRows) (*seal.RowOpener, error) {
	const op = "open rejected rows"
	var k herdKey
	if err := s.propose(ctx, principal, "", CmdOpenRejected, 1, o, &k); err != nil {
		return nil, err
	}
	private, err := s.keys.Open(k.Box, herdKeyContext(o.Herd)...)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	opener, err := seal.NewRowOpener(private, o.Herd, o.Run)
	if err != nil {
		return nil, err
	}
	for _, box := range k.Older {
		if private, err = s.keys.Open(box, herdKeyContext(o.Herd)...); err != nil {
			return nil, errs.Wrap(op, err)
		}
		if err := opener.Add(private); err != nil {
			return nil, err
		}
	}
	return opener, nil
}

// recordOpen writes nothing, and exists only so that the access appears in the audit log.
func recordOpen(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	const op = "open rejected rows"
	var o RejectedRows
	if err := json.Unmarshal(payload, &o); err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	tx.Audit(map[string]string{"herd": o.Herd, "run": o.Run, "block": o.Block})
	k, ok, err := readHerdKey(tx, o.Herd)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.E(errs.NotFound, op, "herd %s has no key, so no rows were sealed for it", o.Herd).WithField("herd")
	}
	return json.Marshal(k)
}
