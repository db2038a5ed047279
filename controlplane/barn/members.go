package barn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
)

// Member describes a replica in the Raft configuration.
type Member struct {
	ID     string // node name and disk generation, so a node with a wiped disk is a new member
	Addr   string // fallback address; see Transport.Address
	Voter  bool
	Leader bool
}

// Bootstrap creates a Raft group with the given voters, which must include this replica. It is called on a single
// replica, once in the lifetime of a cluster.
//
// Errors: errs.Conflict if this replica already has state; errs.Invalid.
func (b *Barn) Bootstrap(servers []Member) error {
	const op = "bootstrap"
	var c raft.Configuration
	includesSelf := false
	for _, m := range servers {
		includesSelf = includesSelf || m.ID == b.id
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Addr)})
	}
	if !includesSelf {
		return errs.E(errs.Invalid, op, "this replica (%s) is not in the member list", b.id).WithField("servers")
	}
	switch err := b.raft.BootstrapCluster(c).Error(); {
	case errors.Is(err, raft.ErrCantBootstrap):
		return errs.E(errs.Conflict, op, "this node already belongs to a cluster").
			WithHint("a cluster can be bootstrapped only once; to start over, wipe the state disks of its control nodes")
	case err != nil:
		return errs.E(errs.Invalid, op, "%w", err).WithField("servers")
	}
	if b.isSoleVoter() {
		b.triggerElection()
	}
	return nil
}

// isSoleVoter reports whether this replica is the only member of its group, and a voter.
func (b *Barn) isSoleVoter() bool {
	m := b.Members()
	return len(m) == 1 && m[0].ID == b.id && m[0].Voter
}

// triggerElection makes a sole voter start an election immediately. Otherwise the voter would wait one to two
// election timeouts for a leader that cannot exist. The replica sends itself the TimeoutNow request that a leader
// normally sends to its successor. The request is not retried: if the replica has become the leader in the meantime,
// a second request would make it step down and hold another election.
func (b *Barn) triggerElection() {
	addr := b.acks.LocalAddr()
	req := &raft.TimeoutNowRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(b.id), Addr: b.acks.EncodePeer(raft.ServerID(b.id), addr),
	}
	if err := b.acks.TimeoutNow(raft.ServerID(b.id), addr, req, &raft.TimeoutNowResponse{}); err != nil {
		b.log.Info("cannot start an election immediately; waiting for the election timeout", "err", err)
	}
}

// Members returns the members of the group known to this replica, in the order in which they were added. The list is
// empty if the replica has never joined a group.
func (b *Barn) Members() []Member {
	_, leaderID := b.raft.LeaderWithID()
	var out []Member
	for _, s := range b.raft.GetConfiguration().Configuration().Servers {
		out = append(out, Member{
			ID: string(s.ID), Addr: string(s.Address),
			Voter: s.Suffrage == raft.Voter, Leader: s.ID == leaderID,
		})
	}
	return out
}

// Voters returns the number of members that vote.
func (b *Barn) Voters() int { return countVoters(b.raft.GetConfiguration().Configuration()) }

// IsInContact reports whether this replica has a leader or, if it is the leader, reaches every member.
func (b *Barn) IsInContact() bool {
	if leader := b.Leader(); leader != b.id {
		return leader != ""
	}
	return !slices.ContainsFunc(b.Replicas(), func(r Replica) bool { return !r.Responsive })
}

// AddNonvoter adds a replica that receives the log but does not vote, or updates the address of an existing member.
// An existing voter keeps its vote. AddNonvoter must be called on the leader.
func (b *Barn) AddNonvoter(ctx context.Context, id, addr string) error {
	if id == "" || addr == "" {
		return errs.E(errs.Invalid, "add member", "member ID and address are required").WithField("id")
	}
	for _, m := range b.Members() {
		if m.ID == id && m.Addr == addr {
			return nil
		}
	}
	return b.awaitGroupChange(ctx, "add member", b.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, b.enqueueTimeout(ctx)))
}

// Promote makes a member a voter. It first waits until the member has all entries that were in the log at the time
// of the call, or until ctx is cancelled. A lagging voter would increase the quorum size without being able to help
// commit entries.
//
// Errors: errs.NotFound; errs.Unavailable with *NotLeaderError; errs.Timeout if the member did not catch up in time.
func (b *Barn) Promote(ctx context.Context, id string) error {
	const op = "promote member"
	m, err := b.findMember(op, id)
	if err != nil || m.Voter {
		return err
	}
	leadership, ok := b.Leadership()
	if !ok {
		return b.leader.notLeader(op)
	}
	targetIndex := b.raft.LastIndex()
	for {
		member, changed := b.acks.latest(raft.ServerID(id), leadership.Term)
		if member.lastLog >= targetIndex {
			break
		}
		select {
		case <-changed:
		case <-leadership.Context().Done():
			return b.leader.notLeader(op)
		case <-ctx.Done():
			return errs.E(errs.Timeout, op, "%s has %d of %d log entries", id, member.lastLog, targetIndex).WithField(id).
				WithHint("try again when it has caught up")
		}
	}
	if m, err = b.findMember(op, id); err != nil { // AddVoter would add a member again that was removed meanwhile.
		return err
	}
	return b.awaitGroupChange(ctx, op, b.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(m.Addr), 0, b.enqueueTimeout(ctx)))
}

// Demote takes a member's vote. It keeps receiving the log.
func (b *Barn) Demote(ctx context.Context, id string) error {
	return b.awaitGroupChange(ctx, "demote member", b.raft.DemoteVoter(raft.ServerID(id), 0, b.enqueueTimeout(ctx)))
}

// RemoveMember removes a replica from the group. Removing a replica that is not a member is not an error. A leader
// that removes itself steps down when the change is committed.
func (b *Barn) RemoveMember(ctx context.Context, id string) error {
	const op = "remove member"
	if _, err := b.findMember(op, id); err != nil {
		if b.IsLeader() {
			return nil
		}
		return b.leader.notLeader(op)
	}
	return b.awaitGroupChange(ctx, op, b.raft.RemoveServer(raft.ServerID(id), 0, b.enqueueTimeout(ctx)))
}

// TransferLeadership transfers leadership to the voter with the given id, or to the most up-to-date voter if id is
// empty. It returns once this replica has stepped down and its Leadership has ended. By then the replica may already
// have been elected again.
func (b *Barn) TransferLeadership(ctx context.Context, id string) error {
	const op = "transfer leadership"
	leadership, isLeader := b.Leadership()
	if id == "" && b.findFollower(func(r Replica) bool { return !b.hasGoodDisk(r) }) != "" { // Raft's choice ignores disks
		id = b.findFollower(b.hasGoodDisk)
	}
	if id == "" {
		return b.awaitStepDown(ctx, op, leadership, isLeader, b.raft.LeadershipTransfer())
	}
	m, err := b.findMember(op, id)
	if err != nil {
		return err
	}
	if id == b.id {
		return nil
	}
	if !m.Voter {
		return errs.E(errs.Conflict, op, "%s does not vote", id).WithHint("choose a voter from `runink cluster members`")
	}
	return b.awaitStepDown(ctx, op, leadership, isLeader, b.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(m.Addr)))
}

// awaitStepDown waits for the transfer f to complete, and then for the given leadership to end. The second wait is
// needed because Raft completes the future before it sends the notification that leadership was lost.
func (b *Barn) awaitStepDown(ctx context.Context, op string, leadership Leadership, isLeader bool, f raft.Future) error {
	if err := b.awaitGroupChange(ctx, op, f); err != nil || !isLeader {
		return err
	}
	select {
	case <-leadership.Context().Done():
		return nil
	case <-b.done:
		return closedError(op)
	case <-ctx.Done():
		return errs.E(errs.Timeout, op, "%w", ctx.Err()).WithHint("leadership was transferred; list the members to see the new leader")
	}
}

func (b *Barn) findMember(op, id string) (Member, error) {
	for _, m := range b.Members() {
		if m.ID == id {
			return m, nil
		}
	}
	return Member{}, errs.E(errs.NotFound, op, "member %q not found", id).WithField("id").WithHint("list the members")
}

// awaitGroupChange waits for a membership change or leadership transfer, and translates Raft's errors.
func (b *Barn) awaitGroupChange(ctx context.Context, op string, f raft.Future) error {
	ctx, cancel := b.cancelOnClose(ctx)
	defer cancel()
	switch err := await(ctx, f); {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return b.leader.notLeader(op)
	case b.isClosed():
		return closedError(op)
	case errors.Is(err, raft.ErrLeadershipLost), ctx.Err() != nil:
		return errs.E(errs.Timeout, op, "%w: %w", ErrUnknownOutcome, err).WithHint("list the members and try again")
	default:
		return errs.E(errs.Unavailable, op, "%w", err)
	}
}

// enqueueTimeout returns how long a request may wait to enter Raft's queue.
func (b *Barn) enqueueTimeout(ctx context.Context) time.Duration {
	if d, ok := ctx.Deadline(); ok {
		return max(time.Until(d), time.Millisecond)
	}
	return b.scale.Apply(10 * time.Second)
}

// String formats the member for logs.
func (m Member) String() string { return fmt.Sprintf("%s (%s)", m.ID, m.Addr) }

func countVoters(c raft.Configuration) (n int) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			n++
		}
	}
	return n
}
