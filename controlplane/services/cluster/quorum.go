package cluster

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdSetQuorum  = "identity.quorum"
	cmdTakeVote   = "identity.demote" // only for the audit log
	minimumVoters = 3                 // Fewer tolerate no failure.

	defaultReplaceAfter = 10 * time.Minute // longer than a reboot
	minReplaceAfter     = 10 * time.Second
	maxReplaceAfter     = 365 * 24 * time.Hour

	quorumSetting barn.Table[quorum] = "/quorum" // a single value
)

// quorum is the stored form of v1.Quorum.
type quorum struct {
	Voters              int32 `json:"voters,omitempty"`
	ReplaceAfterSeconds int64 `json:"replace_after_seconds,omitempty"`
}

func (q quorum) maxVoters() int { return int(cmp.Or(q.Voters, math.MaxInt32)) }

func (q quorum) replaceAfter() time.Duration {
	return cmp.Or(time.Duration(q.ReplaceAfterSeconds)*time.Second, defaultReplaceAfter)
}

// quorumChange is the payload of cmdSetQuorum.
type quorumChange struct {
	Voters              *int32 `json:"voters,omitempty"`
	ReplaceAfterSeconds *int64 `json:"replace_after_seconds,omitempty"`
}

func registerQuorum(reg *barn.Registry) {
	reg.Handle(cmdSetQuorum, 1, barn.JSONAction(applyQuorum))
	reg.Handle(cmdTakeVote, 1, barn.JSONAction(func(tx *barn.Tx, node string) error {
		tx.Audit(map[string]string{"node": node})
		return nil
	}))
}

func applyQuorum(tx *barn.Tx, change quorumChange) error {
	const op = "set quorum"
	q, _, err := quorumSetting.Get(tx, "")
	if err != nil {
		return err
	}
	q = quorum{*cmp.Or(change.Voters, &q.Voters), *cmp.Or(change.ReplaceAfterSeconds, &q.ReplaceAfterSeconds)}
	tx.Audit(map[string]string{"voters": fmt.Sprint(q.Voters), "replace_after_seconds": fmt.Sprint(q.ReplaceAfterSeconds)})
	if q.maxVoters() < minimumVoters {
		return errs.E(errs.Invalid, op, "fewer than %d voters tolerate no failure", minimumVoters).WithField("voters").WithHint("use 3 or 5, or 0 to let all control nodes vote")
	}
	if seconds := float64(q.ReplaceAfterSeconds); seconds != 0 && (seconds < minReplaceAfter.Seconds() || seconds > maxReplaceAfter.Seconds()) {
		return errs.E(errs.Invalid, op, "the time must be between %v and a year", minReplaceAfter).WithField("replace_after_seconds")
	}
	return quorumSetting.Put(tx, "", q)
}

// GetQuorum implements ClusterService.
func (s *server) GetQuorum(ctx context.Context, _ *v1.GetQuorumRequest) (*v1.Quorum, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	q, _, err := quorumSetting.Get(v, "")
	return &v1.Quorum{Voters: &q.Voters, ReplaceAfterSeconds: new(int64(q.replaceAfter().Seconds()))}, err
}

// SetQuorum implements ClusterService.
func (s *server) SetQuorum(ctx context.Context, req *v1.SetQuorumRequest) (*v1.Quorum, error) {
	if err := s.h.Propose(ctx, cmdSetQuorum, quorumChange{req.Quorum.Voters, req.Quorum.ReplaceAfterSeconds}, req.RequestId, nil); err != nil {
		return nil, err
	}
	return s.GetQuorum(ctx, &v1.GetQuorumRequest{})
}

// hasAllVoters reports whether the members that do not vote are spares.
func hasAllVoters(b *barn.Barn, v barn.View) (bool, error) {
	q, _, err := quorumSetting.Get(v, "")
	return b.Voters() >= q.maxVoters(), err
}

// HasJoined reports whether a replica is known to be a voter or a spare.
func HasJoined(b *barn.Barn) bool {
	members := b.Members()
	self := slices.IndexFunc(members, func(m barn.Member) bool { return m.ID == b.ID() })
	v, err := b.View(context.Background(), barn.Stale)
	if self < 0 || err != nil {
		return false
	}
	spare, err := hasAllVoters(b, v)
	return members[self].Voter || spare && err == nil
}
