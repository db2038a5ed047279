package lifecycle

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// outageOf returns the outage policy of an attempt that is being placed. A job gets its partition's policy only if all
// control nodes and all of its nodes support policies.
func (h Hooks) outageOf(tx *barn.Tx, spec *model.Spec, g *PlacedGroup) (model.Outage, error) {
	if spec.Program == nil || h.Directory.Outage == nil || !tx.Has(feature.OutagePolicies) {
		return model.Outage{}, nil
	}
	for _, as := range g.Assign {
		ns, _, err := h.tables.Node(tx, as.Node)
		if err != nil || !ns.Has(feature.NodeOutages) {
			return model.Outage{}, err
		}
	}
	return h.Directory.Outage(tx, spec.Terms.Partition)
}

// JobsLoss is the payload of CmdJobsLost.
type JobsLoss struct {
	Node string `json:"node"`
	// Seconds is the longest outage timeout that has passed.
	Seconds int64 `json:"seconds"`
}

// jobsLost gives up the jobs of a lost node whose outage timeout has passed.
func (h Hooks) jobsLost(tx *barn.Tx, m barn.Meta, p JobsLoss) (none, error) {
	tx.Audit(map[string]string{"node": p.Node, "seconds": fmt.Sprint(p.Seconds)})
	ns, _, err := h.tables.Node(tx, p.Node)
	if err != nil || ns.State != model.NodeLost {
		return none{}, err
	}
	return none{}, h.markSlicesLost(tx, m, p.Node, lostAfter(p.Seconds, fmt.Sprintf("no heartbeat for %d seconds", p.Seconds)))
}

// nodeDown gives up all jobs of a lost node, because an operator knows that the machine is off.
func (h Hooks) nodeDown(tx *barn.Tx, m barn.Meta, node string, ns model.NodeState) error {
	if ns.State != model.NodeLost {
		return errs.E(errs.Conflict, "drain node", "node %s is not lost, so it may still run its jobs", node).WithField("down").
			WithHint("switch the machine off, and wait until `runink node list` shows it as lost")
	}
	return h.markSlicesLost(tx, m, node, lostAfter(math.MaxInt64, "an operator declared the node down"))
}

// lostAfter selects the attempts whose outage timeout is at most the given one.
func lostAfter(seconds int64, reason string) lossFunc {
	return func(_, _ string, p model.Placed, _ model.SliceState) string {
		if p.Outage.Seconds > seconds {
			return ""
		}
		return reason
	}
}

// DuplicateNode is the payload of CmdNodeDuplicate. Boot belongs to a second machine with the node's identity.
type DuplicateNode struct {
	Node string `json:"node"`
	Boot string `json:"boot"`
}

func nodeDuplicate(tx *barn.Tx, _ barn.Meta, p DuplicateNode) (none, error) {
	tx.Audit(map[string]string{"node": p.Node, "boot": p.Boot})
	ns, ok, err := barn.Get[model.NodeState](tx, model.NodePrefix+p.Node)
	if err != nil || !ok {
		return none{}, err
	}
	ns.DuplicateBoots = rememberBoot(ns.DuplicateBoots, p.Boot)
	return none{}, barn.Put(tx, model.NodePrefix+p.Node, ns)
}

// accountedEnd returns until when a slice that has exited is charged. That is earlier than now if an outage delayed
// the report. The slices of a job all end with its script, because only the leader can stop the others.
func (a *runAttempts) accountedEnd(s *model.SliceState) (time.Time, error) {
	if a.st.Program == nil {
		return cmp.Or(s.LateEnd, a.now), nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return a.now, err
	}
	script, _, err := a.tables.Slice(a.tx, a.run, spec.Slices[0].Name)
	return cmp.Or(script.LateEnd, s.LateEnd, a.now), err
}

// endUncertainty is by how much the recorded ends of two slices may differ if they really ended together.
const endUncertainty = 10 * time.Second

// outlivedScript reports whether a job's slice was stopped by its own node long after the script had ended. That
// happens when no leader is there to stop it, and says nothing about the job.
func outlivedScript(s, script model.NamedSlice) bool {
	stoppedByNode := s.Exit.Reason == model.ExitFenced || s.Exit.Reason == model.ExitTimeLimit
	return stoppedByNode && !script.LateEnd.IsZero() && s.LateEnd.After(script.LateEnd.Add(endUncertainty))
}
