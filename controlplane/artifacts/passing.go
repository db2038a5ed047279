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

// passingFor is PassingFor on this cluster.
func (s *Store) passingFor() time.Duration {
	return min(cmp.Or(s.cfg.Passing, s.scaled(PassingFor)), s.cfg.Grace)
}

// Pass stores a blob of a checkpoint on a majority of the control nodes, without an entry in Barn. It returns how many
// nodes hold it. The blob is removed after PassingFor unless a command adopts it.
//
// Errors: as Upload.
func (s *Store) Pass(ctx context.Context, herd, digest string, size int64, next Source) (int, error) {
	in := incoming{digest: digest, herd: herd, size: size, passing: true}
	if err := s.receive(ctx, in, next); err != nil {
		return 0, err
	}
	copies, err := s.replicate(ctx, digest, size, true)
	s.countPassed(herd, digest, size)
	if err != nil {
		return copies, err
	}
	// The caller counts the time from the answer, and copying may have taken long.
	if _, held, err := s.disk.promise(digest, s.passingFor()); err != nil || !held {
		return 0, cmp.Or[error](err, errs.E(errs.Unavailable, "store blob", "copying %s took longer than it is kept", digest).WithHint("try again"))
	}
	return copies, nil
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
