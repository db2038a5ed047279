package artifacts

import (
	"cmp"
	"context"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// PassingFor is how long a passing blob stays, before the time scale, after it was stored and after it was dropped. Whoever
// has not adopted a blob within half of this time must store it again.
const PassingFor = 90 * time.Second

// PassingFor is the constant of that name on this cluster.
func (s *Store) PassingFor() time.Duration {
	return min(cmp.Or(s.cfg.Passing, s.scaled(PassingFor)), s.cfg.Grace)
}

// Pass stores a blob of a checkpoint on a majority of the control nodes or in the S3 store, without an entry in Barn. It
// returns how many control nodes hold it. The blob is removed after PassingFor unless a command adopts it.
//
// Errors: as Upload.
func (s *Store) Pass(ctx context.Context, herd, digest string, size int64, next Source) (int, error) {
	copies, err := s.store(ctx, incoming{digest: digest, herd: herd, size: size, passing: true}, next)
	if err == nil {
		s.countPassed(herd, digest, size)
	}
	return copies, err
}

// Adopt registers a blob that Pass has stored, unless the herd has it already, and records that owner refers to it. It is
// for handlers, from state version 3 on.
func Adopt(tx *barn.Tx, now time.Time, digest string, size int64, herd, owner string) error {
	const op = "adopt blob"
	if err := CheckDigest(op, digest); err != nil {
		return err
	}
	if size < 0 {
		return errs.E(errs.Invalid, op, "%s cannot have %d bytes", digest, size).WithField("size")
	}
	b, err := own(tx, digest, size, herd)
	if err != nil {
		return err
	}
	b.Time = now
	Ref(tx, digest, owner)
	return put(tx, b)
}

// Drop collects a passing blob without the grace period if nothing refers to it. A blob that was also uploaded in the
// ordinary way is left to the collection, because its uploader may be about to refer to it. It is for handlers.
func Drop(tx *barn.Tx, digest string) error {
	b, _, err := Lookup(tx, digest)
	if err != nil || !b.Passing {
		return err
	}
	return Erase(tx, digest)
}

// MakePassing lets Drop collect an uploaded blob that has replaced a passing one. Otherwise it would outlast its stream's
// use of it by the grace period, with rows that forgetting does not find. It is for handlers, from state version 3 on.
func MakePassing(tx *barn.Tx, digest string) error {
	b, ok, err := Lookup(tx, digest)
	if err != nil {
		return err
	} else if !ok {
		return errs.E(errs.NotFound, "adopt blob", "%s is not stored", digest)
	}
	b.Passing = len(b.Herds) == 1 // Another herd may be about to refer to it.
	return put(tx, b)
}
