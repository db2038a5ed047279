package jobs

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/depend"
	"github.com/runink/runink/controlplane/service"
)

// namesakes has the ids of the live jobs by user, name and id. A job with the dependency singleton waits until it is the first.
const namesakes service.Table[uint64] = "/job/named/"

func (r *record) nameKey() string {
	sum := sha256.Sum256([]byte(r.Spec.Name))
	return key(uint64(r.UID), binary.BigEndian.Uint64(sum[:]))
}

// firstOfName returns the oldest live job with the user and the name of r, or 0.
func (r *record) firstOfName(state service.Reader) (first uint64, err error) {
	err = namesakes.Each(state, r.nameKey(), func(id uint64) bool {
		first = id
		return false
	})
	return first, err
}

// passName lets the next job of the same name start, when r has ended.
func (r *record) passName(tx *barn.Tx, now time.Time) error {
	namesakes.Delete(tx, r.nameKey()+key(r.ID))
	next, err := r.firstOfName(tx)
	if err != nil || next < r.ID {
		return err
	}
	if _, waits, err := (depend.Party{Job: next}).Tally(tx); err != nil || !waits {
		return err
	}
	return wake(tx, now, []uint64{next})
}
