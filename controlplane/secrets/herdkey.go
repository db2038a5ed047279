package secrets

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/seal"
)

const herdKeyPrefix = "/herdkey/"

// Kinds of commands about a herd's key.
const (
	CmdHerdKey      = "secrets.herd_key"
	CmdOpenRejected = "secrets.open_rejected"
)

// herdKey is what stands in Barn.
type herdKey struct {
	Public []byte   `json:"public"`
	Box    seal.Box `json:"box"` // the private half
	// Older are the private halves of earlier pairs, which rows of earlier runs were sealed to, newest first.
	Older []seal.Box `json:"older,omitempty"`
}

func boundKey(herd string) []string { return []string{"herd key", herd} }

// HerdKey returns the public half of a herd's key, made at its first use.
//
// Errors: NotFound if there is no such herd.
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
	// Not idempotent by request id, but by nature: the first key is the herd's.
	var now herdKey
	if err := s.propose(ctx, principal, "", CmdHerdKey, sealingVersion(v), p, &now); err != nil {
		return nil, err
	}
	return now.Public, nil
}

// MaskKey returns a herd's key of the mask tokenize. It is derived from the herd's first private key, so that tokens stay
// the same when the keys are rotated.
//
// Errors: NotFound if HerdKey was never called for the herd.
func (s *Store) MaskKey(r Reader, herd string) ([]byte, error) {
	const op = "read the key of masks"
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
	private, err := s.keys.Open(first, boundKey(herd)...)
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
	box, err := kek.Seal(pair.Private, boundKey(herd)...)
	return herdKey{Public: pair.Public, Box: box}, err
}

type herdKeyPayload struct {
	Herd string  `json:"herd"`
	Key  herdKey `json:"key"`
}

// putHerdKey stores a herd's key if it has none, and returns the one it has.
func putHerdKey(tx *barn.Tx, payload []byte, herdExists func(*barn.Tx, string) bool, maySeal func(*barn.Tx, seal.Box) error) ([]byte, error) {
	const op = "make herd key"
	var p herdKeyPayload
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	tx.Audit(map[string]string{"herd": p.Herd})
	if !herdExists(tx, p.Herd) {
		return nil, errs.E(errs.NotFound, op, "there is no herd %q", p.Herd).WithField("herd").WithHint("`runink herd list` shows them")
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

// HerdDeleted deletes a herd's key from state version 3 on, so that a new herd of that name opens no old rows and makes
// other tokens.
func HerdDeleted(tx *barn.Tx, _ barn.Meta, herd string) error {
	if tx.StateVersion() >= 3 {
		tx.Delete(herdKeyPrefix + herd)
	}
	return nil
}

func readHerdKey(r Reader, herd string) (herdKey, bool, error) {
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

// Opening names the rejected rows that somebody reads.
type Opening struct {
	Herd  string `json:"herd"`
	Run   string `json:"run"`
	Block string `json:"block"` // the dead-letter file
}

// OpenRejected returns what opens the rejected rows of a run, sealed with
// seal.NewRowSealer(key, herd, run). The audit record of it is committed before it
// returns. It needs the leader; that principal may read them is the caller's to check.
//
// Errors: NotFound if the herd has no key, and so nothing that was sealed.
func (s *Store) OpenRejected(ctx context.Context, principal string, o Opening) (*seal.RowOpener, error) {
	const op = "open rejected rows"
	var k herdKey
	if err := s.propose(ctx, principal, "", CmdOpenRejected, 1, o, &k); err != nil {
		return nil, err
	}
	private, err := s.keys.Open(k.Box, boundKey(o.Herd)...)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	opener, err := seal.NewRowOpener(private, o.Herd, o.Run)
	if err != nil {
		return nil, err
	}
	for _, box := range k.Older {
		if private, err = s.keys.Open(box, boundKey(o.Herd)...); err != nil {
			return nil, errs.Wrap(op, err)
		}
		if err := opener.Add(private); err != nil {
			return nil, err
		}
	}
	return opener, nil
}

// recordOpen writes nothing: the record of it is what it is for.
func recordOpen(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
	const op = "open rejected rows"
	var o Opening
	if err := json.Unmarshal(payload, &o); err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err)
	}
	tx.Audit(map[string]string{"herd": o.Herd, "run": o.Run, "block": o.Block})
	k, ok, err := readHerdKey(tx, o.Herd)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.E(errs.NotFound, op, "herd %s has no key: nothing was sealed for it", o.Herd).WithField("herd")
	}
	return json.Marshal(k)
}
