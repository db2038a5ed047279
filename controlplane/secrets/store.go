package secrets

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/trust/seal"
)

const prefix = "/secrets/"

// Command kinds.
const (
	CmdPut    = "secrets.put"
	CmdDelete = "secrets.delete"
	CmdRead   = "secrets.read"
)

// MaxValue is the maximum size of a value, in bytes.
const MaxValue = 64 << 10

// record is a secret as stored in Barn.
type record struct {
	Version uint64    `json:"version"`
	Updated time.Time `json:"updated"`
	Box     seal.Box  `json:"box,omitzero"`
	// Deleted marks a tombstone, which preserves the version of a deleted secret. The next value continues from that
	// version, so an old sealed value is never valid for the current version.
	Deleted bool `json:"deleted,omitempty"`
}

// Secret is the metadata of a secret, without its value.
type Secret struct {
	Herd    string
	Path    string
	Version uint64 // starts at 1 and increases by one with each write
	Updated time.Time
	Limit   Limit
}

// Keys provides this replica's copies of the cluster's key-encryption keys.
type Keys interface {
	// Sealing returns the key that seals new values as of v.
	Sealing(v barn.View) (seal.KEK, error)
	// Open opens a box that was sealed with any of the keys. It returns the same errors as seal.KEK.Open.
	Open(b seal.Box, context ...string) ([]byte, error)
}

// Store seals and opens values with the cluster's key-encryption keys. It is safe for
// concurrent use.
type Store struct {
	barn *barn.Barn
	keys Keys
}

// New returns a Store. Its write methods and Open must be called on the leader.
func New(b *barn.Barn, keys Keys) *Store { return &Store{b, keys} }

// secretContext returns the context to which a sealed value is bound; see seal.KEK.Seal.
func secretContext(herd, path string, version uint64) []string {
	return []string{"secret", herd, path, strconv.FormatUint(version, 10)}
}

var pathPattern = lazyregexp.New(`^[a-z0-9][a-z0-9._/-]{0,127}$`)

// Put stores a new version of a secret on behalf of principal.
//
// Errors: Invalid; NotFound if the herd does not exist; Conflict if the same secret was written concurrently.
func (s *Store) Put(ctx context.Context, principal, requestID, herd, path string, value []byte) (Secret, error) {
	const op = "put secret"
	if !pathPattern().MatchString(path) {
		return Secret{}, errs.E(errs.Invalid, op, "invalid secret path %q", path).WithField("path").
			WithHint("use up to 128 characters from a-z 0-9 . _ / -, starting with a letter or digit")
	}
	if len(value) > MaxValue {
		return Secret{}, errs.E(errs.Invalid, op, "the value has %d bytes, but at most %d are allowed", len(value), MaxValue).WithField("value")
	}
	v, err := s.barn.View(ctx, barn.Linearizable)
	if err != nil {
		return Secret{}, err
	}
	old, _, err := read(v, herd, path)
	if err != nil {
		return Secret{}, err
	}
	p := putPayload{Herd: herd, Path: path, Version: old.Version + 1}
	kek, err := s.keys.Sealing(v)
	if err != nil {
		return Secret{}, err
	}
	if p.Box, err = kek.Seal(value, secretContext(herd, path, p.Version)...); err != nil {
		return Secret{}, err
	}
	var out putResult
	if err := s.propose(ctx, principal, requestID, CmdPut, keyCheckVersion, p, &out); err != nil {
		return Secret{}, err
	}
	limit, err := limitOf(v, herd, path)
	return Secret{Herd: herd, Path: path, Version: out.Version, Updated: out.Updated, Limit: limit}, err
}

// Delete removes a secret. It returns NotFound if the secret does not exist.
func (s *Store) Delete(ctx context.Context, principal, requestID, herd, path string) error {
	return s.propose(ctx, principal, requestID, CmdDelete, 1, deletePayload{Herd: herd, Path: path}, nil)
}

// Read identifies a slice and the secrets that it reads.
type Read struct {
	Node  string // the requesting node, on which the slice is placed
	Run   string
	Slice string
	Epoch uint64
	Herd  string
	Paths []string
	Use
}

// Open returns the values of the secrets listed in r. Before it returns, it commits a single audit record with the
// node, run, slice, epoch and the versions that were read.
//
// Errors: NotFound, with the path as its field, if a secret does not exist or its limit excludes the use
// (this is audited too); Corrupt if a
// secret cannot be opened with this control node's keys. Open never returns Denied, because a node interprets Denied
// as an order to stop running the slice.
func (s *Store) Open(ctx context.Context, r Read) (map[string][]byte, error) {
	if len(r.Paths) == 0 {
		return map[string][]byte{}, nil
	}
	var found map[string]record
	// No request ID, because every call must be audited as a separate read.
	if err := s.propose(ctx, "node:"+r.Node, "", CmdRead, 1, r, &found); err != nil {
		return nil, err
	}
	out := make(map[string][]byte, len(found))
	for path, rec := range found {
		value, err := s.keys.Open(rec.Box, secretContext(r.Herd, path, rec.Version)...)
		if errors.Is(err, errs.Denied) {
			err = errs.E(errs.Corrupt, "", "%w", err)
		}
		if err != nil {
			return nil, errs.Wrap("read secret "+path, err)
		}
		out[path] = value
	}
	return out, nil
}

// List returns a herd's secrets without their values, sorted by path.
func List(r barn.Reader, herd string) (out []Secret, _ error) {
	for key, v := range barn.Scan(r, prefix+herd+"/") {
		rec, err := decode(key, v)
		if err != nil {
			return out, err
		}
		if rec.Deleted {
			continue
		}
		s := Secret{Herd: herd, Path: strings.TrimPrefix(key, prefix+herd+"/"), Version: rec.Version, Updated: rec.Updated}
		if s.Limit, err = limitOf(r, herd, s.Path); err != nil {
			return out, err
		}
		out = append(out, s)
	}
	return out, nil
}

// Size returns the size in bytes of a secret's current value, or false if the secret does not exist.
//
// Errors: Denied if the secret's limit excludes the use.
func Size(r barn.Reader, herd, path string, use Use) (n int, ok bool, err error) {
	rec, ok, err := read(r, herd, path)
	if ok {
		err = checkUse(r, herd, path, use)
	}
	return rec.Box.Size(), ok, err
}

// read returns a secret's record, or false if the secret does not exist. For a deleted secret, the record still
// contains the last version.
func read(r barn.Reader, herd, path string) (record, bool, error) {
	key := prefix + herd + "/" + path
	v, ok := r.Get(key)
	if !ok {
		return record{}, false, nil
	}
	rec, err := decode(key, v)
	return rec, err == nil && !rec.Deleted, err
}

func decode(key string, v barn.Value) (record, error) {
	var rec record
	if err := json.Unmarshal(v.Data, &rec); err != nil {
		return rec, errs.E(errs.Corrupt, "read secret", "%w", err).WithField(key)
	}
	return rec, nil
}

func (s *Store) propose(ctx context.Context, principal, requestID, kind string, version uint16, payload, out any) error {
	return s.barn.ProposeJSON(ctx, barn.Command{Kind: kind, Version: version, Principal: principal, RequestID: requestID, Time: time.Now()}, payload, out)
}
