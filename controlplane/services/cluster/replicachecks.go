package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/units"
)

const (
	// maxLag is how long a member that responds may fail to keep up.
	maxLag = 20 * time.Second
	// compareTimeout is how long a check waits for new hashes, before it uses the previous ones.
	compareTimeout = 2 * time.Second

	addControlNode = "runink token create --node NAME --role control"
)

// Checks implements service.Checker.
func (s *server) Checks() []service.Check {
	return []service.Check{
		{Name: health.ControlPlane, Scope: service.WithoutLeader, Run: s.checkSurvivors},
		{Name: health.ControlPlane, Run: s.checkMembers},
		{Name: "replicas", Run: s.checkHashes},
		{Name: "replicas", Scope: service.OnEachReplica, Run: s.checkRepairs},
		{Name: health.Disks, Scope: service.OnEachReplica, Run: s.checkDisk},
	}
}

// checkSurvivors names the control node from which a recovery would lose the least.
func (s *server) checkSurvivors(ctx context.Context, v barn.View) ([]*v1.HealthProblem, error) {
	self, err := s.Status(ctx, &v1.ClusterStatusRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
	if err != nil {
		return nil, err
	}
	nodes, err := identity.ControlNodes(v)
	if err != nil {
		return nil, err
	}
	var ids []string // A replica that has lost its log knows no members.
	for _, n := range nodes {
		ids = append(ids, n.RaftID)
	}
	survivors := append(slices.Collect(maps.Values(s.queryReplicas(ctx, ids))), self)
	best := slices.MaxFunc(survivors, compareSurvivors)
	p := health.NoLeader(best)
	if best.Rebuilding != "" {
		p.Reason = fmt.Sprintf("%s has the latest state, but no leader, and its own log is damaged", best.AnsweredBy)
	}
	if len(nodes) == 1 && self.Rebuilding != "" {
		p.Reason = damageOf(self).Reason
		p.Advice = "its tables are intact; check its disk, and recover from them"
		return []*v1.HealthProblem{p}, nil
	}
	// A replica that is cut off or rebuilding may not know of the leader.
	if i := slices.IndexFunc(survivors, func(st *v1.ClusterStatusResponse) bool { return st.Leader != "" }); i >= 0 {
		p = &v1.HealthProblem{
			Severity: health.Critical, Node: s.h.Node, Subject: "contact", Advice: "if this lasts, check the network between the two",
			Reason: fmt.Sprintf("%s has no contact with the leader, %s", s.h.Node, survivors[i].Leader),
		}
	}
	problems := []*v1.HealthProblem{p}
	for _, survivor := range survivors {
		if survivor.Rebuilding != "" {
			problems = append(problems, damageOf(survivor))
		}
	}
	return problems, nil
}

func compareSurvivors(a, b *v1.ClusterStatusResponse) int {
	byLog := cmp.Or(
		cmp.Compare(a.LastEntry.GetTerm(), b.LastEntry.GetTerm()), cmp.Compare(a.LastEntry.GetIndex(), b.LastEntry.GetIndex()),
		strings.Compare(b.AnsweredBy, a.AnsweredBy),
	)
	if a.Rebuilding == "" && b.Rebuilding == "" {
		return byLog
	}
	return cmp.Or(cmp.Compare(a.Applied, b.Applied), byLog)
}

func (s *server) checkMembers(ctx context.Context, v barn.View) (problems []*v1.HealthProblem, _ error) {
	statuses, members := s.queryMembers(ctx), s.h.Barn.Members()
	for _, m := range members {
		p := health.MemberAway(s.memberName(m.ID))
		switch status := statuses[m.ID]; {
		case m.ID == s.h.Barn.ID():
			continue
		case status == nil:
		case status.Rebuilding != "":
			p = damageOf(status)
		case s.absences.of(m.ID) > s.h.TimeScale.Apply(maxLag):
			p.Reason = fmt.Sprintf("control node %s responds, but does not keep up with the leader's log", p.Node)
			p.Advice = "check its disk, and that the leader reaches its Raft port; remove it only if that does not help"
		case status.NewestStateVersion < uint32(maxStateVersion(s.h, v)):
			p.Severity = health.Warning
			p.Subject = "release"
			p.Reason = fmt.Sprintf("control node %s has not finished its upgrade, so the features of the new release are off", p.Node)
			p.Command = "runink node upgrade " + p.Node
			p.Advice = "finish the upgrade; a node that boots the image needs --image"
		default:
			continue
		}
		if !m.Voter {
			p.Severity = health.Warning
			p.Reason += "; it has no vote"
		}
		problems = append(problems, p)
	}
	q, _, err := quorumSetting.Get(v, "")
	if wanted := max(int(q.Voters), minimumVoters); len(members) < wanted && (len(members) > 1 || q.Voters > 0) {
		problems = append(problems, &v1.HealthProblem{
			Severity: health.Warning, Subject: "voters", Command: addControlNode,
			Reason: fmt.Sprintf("only %d of %d control nodes exist", len(members), wanted),
		})
	}
	return problems, err
}

func (s *server) checkHashes(ctx context.Context, _ barn.View) (problems []*v1.HealthProblem, _ error) {
	ctx, cancel := context.WithTimeout(ctx, s.h.TimeScale.Apply(compareTimeout))
	defer cancel()
	c := s.h.Barn.Compare(ctx)
	for _, id := range c.Differing {
		p := &v1.HealthProblem{Severity: health.Critical, Node: s.memberName(id), Subject: "hash"}
		p.Reason = fmt.Sprintf("the state of %s differs from that of the leader, %s, and no majority agrees", p.Node, s.h.Node)
		switch {
		case !c.Undecided:
			p.Reason = fmt.Sprintf("the state of %s differs from that of the majority", p.Node)
			p.Advice = "it rebuilds itself; check its disk and its memory"
		case barn.HasQuorumWithout(s.h.Barn.Replicas(), id):
			p.Command = "runink cluster rebuild " + p.Node
			p.Advice = "this keeps the leader's state; to keep another, transfer the leadership first"
		default:
			p.Advice = "it can be rebuilt once the other control nodes are a majority without it"
		}
		problems = append(problems, p)
	}
	return problems, nil
}

// checkRepairs warns for a day, because hardware that has damaged the state once is likely to do so again.
func (s *server) checkRepairs(context.Context, barn.View) ([]*v1.HealthProblem, error) {
	r, node := s.h.Barn.LastRepair(), s.h.Node
	if r == nil || time.Since(r.Time) > 24*time.Hour {
		return nil, nil
	}
	return []*v1.HealthProblem{{
		Severity: health.Warning, Node: node, Subject: "repair", Command: "runink node support " + node,
		Reason: fmt.Sprintf("%s repaired its state at %s: %s", node, r.Time.UTC().Format(time.RFC3339), r.Damage),
		Advice: "look for errors of its disk and its memory, and replace the node if this recurs",
	}}, nil
}

func damageOf(replica *v1.ClusterStatusResponse) *v1.HealthProblem {
	return &v1.HealthProblem{
		Severity: health.Critical, Node: replica.AnsweredBy, Reason: fmt.Sprintf("the state of %s is damaged: %s", replica.AnsweredBy, replica.Rebuilding),
		Advice: "it rebuilds itself while the other control nodes have a leader; check its disk",
	}
}

func (s *server) checkDisk(context.Context, barn.View) (problems []*v1.HealthProblem, _ error) {
	d, node := s.h.Barn.DiskHealth(), s.h.Node
	severity := map[bool]string{true: health.Critical, false: health.Warning}
	if d.IsLow() {
		problems = append(problems, &v1.HealthProblem{
			Severity: severity[d.NearlyFull], Node: node, Subject: "state disk",
			Reason:  fmt.Sprintf("the state disk of %s has %s of %s free", node, units.Size(int64(d.Free)), units.Size(int64(d.Size))),
			Command: "runink cluster retention --runs COUNT",
			Advice:  "if the other control nodes have space, remove foreign files or replace this node; otherwise use `runink cluster store move`, or delete older runs with their outputs",
		})
	}
	if d.Slow || d.Hung {
		problems = append(problems, &v1.HealthProblem{
			Severity: severity[d.Hung], Node: node, Subject: "disk latency", Reason: fmt.Sprintf("writes to the state disk of %s are very slow", node),
			Command: "runink node remove " + node, Advice: "stop other use of the disk; if it is failing, add another control node first",
		})
	}
	return problems, nil
}
