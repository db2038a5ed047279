package lifecycle

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// Placement is the payload of CmdPlace. It places whole regions. The state may have changed between the leader's
// decision and the time that the entry is applied.
type Placement struct {
	Groups []PlacedGroup `json:"groups"`
}

type PlacedGroup struct {
	Run    string                 `json:"run"`
	Region int                    `json:"region"`
	Epoch  uint64                 `json:"epoch"`
	Assign []scheduler.Assignment `json:"assign"`
	// Size is set for the region of a slice that has asked to be resized.
	Size *model.Size `json:"size,omitempty"`
	// Tasks is scheduler.Placement.Tasks. Only a run with a Spec.Division has it.
	Tasks []int `json:"tasks,omitempty"`

	outage model.Outage // determined when the entry is applied
}

// PlacementResult gives the reason why each group was rejected, or "" if it was placed.
type PlacementResult struct {
	Refused []string `json:"refused"`
}

// place validates each group against the current state, and either places all of its slices or leaves it pending.
// Rejecting one group does not affect the others.
func (h Hooks) place(tx *barn.Tx, m barn.Meta, p Placement) (PlacementResult, error) {
	res := PlacementResult{Refused: make([]string, len(p.Groups))}
	used := map[string]scheduler.Resources{} // by node, including what this entry has placed so far
	detail := map[string]string{}
	open := openRuns{h: h, tx: tx, now: m.Time}
	for i := range p.Groups {
		g := &p.Groups[i]
		reason, err := h.placeGroup(tx, &open, g, used)
		if err != nil {
			return res, err
		}
		res.Refused[i] = reason
		key := fmt.Sprintf("%s/%d@%d", g.Run, g.Region, g.Epoch)
		detail[key] = "placed"
		if reason != "" {
			detail[key] = "refused: " + reason
		}
	}
	tx.Audit(detail)
	return res, open.save()
}

func (h Hooks) placeGroup(tx *barn.Tx, open *openRuns, g *PlacedGroup, used map[string]scheduler.Resources) (string, error) {
	spec, err := h.tables.Spec(tx, g.Run)
	if errors.Is(err, errs.NotFound) {
		return "the run no longer exists", nil
	}
	if err != nil {
		return "", err
	}
	a, err := open.get(g.Run)
	if err != nil {
		return "", err
	}
	if a.st.Final() || g.Region >= len(a.st.Regions) {
		return "the run has ended", nil
	}
	r := &a.st.Regions[g.Region]
	if r.Phase != model.RegionPending || r.Epoch != g.Epoch {
		return fmt.Sprintf("the region is %s at epoch %d", r.Phase, r.Epoch), nil
	}
	submitted := spec
	if len(g.Tasks) > 0 {
		if !spec.Division.Allows(g.Tasks) {
			return "the job's tasks cannot be divided in this way", nil
		}
		spec = spec.DividedInto(g.Tasks)
	}
	if reason := checkComplete(spec, g); reason != "" {
		return reason, nil
	}
	if resized := a.st.Scaling != nil && spec.ScalingRegion() == g.Region; resized != (g.Size != nil) {
		return "the placement does not have the size that the region needs", nil
	} else if resized {
		spec = spec.Resized(*g.Size)
	}
	if reason, err := h.checkFit(tx, spec, g, used); reason != "" || err != nil {
		return reason, err
	}
	if len(g.Tasks) > 0 {
		if err := replaceSpec(tx, submitted, spec); err != nil {
			return "", err
		}
	}
	if g.outage, err = h.outageOf(tx, spec, g); err != nil {
		return "", err
	}
	r.Phase = model.RegionPlaced
	if g.Size != nil {
		scaling := *a.st.Scaling
		scaling.Size, scaling.Failures = *g.Size, nil
		a.st.Scaling = &scaling
		if err := a.releaseWorkers(g.Region, g.Size.SingleReason == ""); err != nil {
			return "", err
		}
	}
	var times *model.AttemptTimes
	if a.st.Traced {
		times = &model.AttemptTimes{Queued: r.QueuedAt(spec), Placed: model.NanosOf(a.now)}
	}
	processes := processesOf(spec, g)
	for _, as := range typedGPUsFirst(spec, g.Assign) {
		if err := h.recordStartPosition(tx, spec, &a.st, spec.Slice(as.Slice)); err != nil {
			return "", err
		}
		members := processes[as.Slice]
		if len(members) > 0 && members[0] != as.Slice {
			if err := h.placeMember(tx, spec.ID, as.Slice, as.Node, members[0]); err != nil {
				return "", err
			}
			continue
		}
		reserved, err := h.placeSlice(tx, a.now, spec, g, as, members, times)
		if err != nil {
			return "", err
		}
		used[as.Node] = used[as.Node].Plus(reserved)
	}
	a.changed = true
	if err := a.countUse(g.Region, 1); err != nil || spec.Program == nil || !tx.Has(feature.ArrayElements) {
		return "", err
	}
	// Report a job's start at once. If it reaches an array's throttle, the hook withdraws runs that follow in this entry.
	a.changed = false
	return "", a.save()
}

// checkComplete checks that the group assigns every slice of the region exactly once. It returns the problem, or "".
func checkComplete(spec *model.Spec, g *PlacedGroup) string {
	assigned := map[string]bool{}
	for _, as := range g.Assign {
		s := spec.Slice(as.Slice)
		if s == nil || s.Region != g.Region || assigned[as.Slice] {
			return fmt.Sprintf("slice %s is not in the region or is assigned twice", as.Slice)
		}
		assigned[as.Slice] = true
	}
	for _, s := range spec.Slices {
		if s.Region == g.Region && !assigned[s.Name] {
			return fmt.Sprintf("slice %s is missing", s.Name)
		}
	}
	return ""
}

// checkFit checks the state, labels and capacity of each assigned node in the group's order, and then the herd's
// quota. It returns the first problem, or "".
func (h Hooks) checkFit(tx *barn.Tx, spec *model.Spec, g *PlacedGroup, used map[string]scheduler.Resources) (string, error) {
	var total scheduler.Resources
	addedByNode := map[string]scheduler.Resources{}
	for _, as := range g.Assign {
		ns, ok, err := h.tables.Node(tx, as.Node)
		if err != nil {
			return "", err
		}
		m, admitted, err := h.Directory.Node(tx, as.Node)
		if err != nil {
			return "", err
		}
		if !ok || !admitted || !m.Worker {
			return fmt.Sprintf("node %s does not accept slices", as.Node), nil
		}
		if reason := ns.ExclusionReason(); reason != "" {
			return fmt.Sprintf("node %s is %s", as.Node, reason), nil
		}
		s := spec.Slice(as.Slice)
		labels := ns.SchedulingLabels(as.Node)
		for _, l := range s.Labels {
			if !scheduler.HasLabel(labels, l) {
				return fmt.Sprintf("node %s does not have the label %s", as.Node, l), nil
			}
		}
		if _, seen := used[as.Node]; !seen {
			if used[as.Node], err = model.UsedOn(tx, as.Node); err != nil {
				return "", err
			}
		}
		addedByNode[as.Node], total = addedByNode[as.Node].Plus(s.Needs), total.Plus(s.Needs)
		if d := used[as.Node].Plus(addedByNode[as.Node]).FirstShortfall(ns.Allocatable()); d != "" {
			return fmt.Sprintf("node %s does not have enough %s left", as.Node, d), nil
		}
	}
	return h.checkLimits(tx, spec, total)
}

// checkLimits checks the herd's quota and, for a job, the licences. It returns the problem, or "".
func (h Hooks) checkLimits(tx *barn.Tx, spec *model.Spec, needs scheduler.Resources) (string, error) {
	quota, ok, err := h.Directory.Herd(tx, spec.Herd)
	if err != nil || !ok {
		return "the herd no longer exists", err
	}
	if spec.Program != nil && h.Directory.Allowance != nil && (quota != scheduler.Resources{} || needs.Named != "") {
		borrow, licences, err := h.Directory.Allowance(tx, spec.Herd)
		used, usedErr := model.LicencesInUse(tx)
		if err := errors.Join(err, usedErr); err != nil {
			return "", err
		}
		if name := needs.FirstLicenceShortfall(scheduler.Resources{Named: licences}.Minus(scheduler.Resources{Named: used})); name != "" {
			return "the cluster does not have enough " + name + " left", nil
		}
		quota = quota.RaisedBy(borrow)
	}
	herdUsed, err := model.HerdUsed(tx, spec.Herd)
	if d := herdUsed.Plus(needs).FirstOverLimit(quota); d != "" {
		return fmt.Sprintf("herd %s does not have enough %s left", spec.Herd, d), err
	}
	return "", err
}

// placeSlice records a slice's placement and assigns its address. A node's addresses are assigned round-robin to
// delay reuse as long as possible, so that packets for a dead slice do not reach a new one.
func (h Hooks) placeSlice(tx *barn.Tx, now time.Time, spec *model.Spec, g *PlacedGroup, as scheduler.Assignment, members []string, times *model.AttemptTimes) (reserved scheduler.Resources, err error) {
	ns, _, err := h.tables.Node(tx, as.Node)
	if err != nil {
		return reserved, err
	}
	m, _, err := h.Directory.Node(tx, as.Node)
	if err != nil {
		return reserved, err
	}
	addr, err := nthAddress(m.Prefix, ns.NextAddress)
	if err != nil {
		return reserved, errs.Wrap("place slice", err)
	}
	ns.NextAddress++
	if err := barn.Put(tx, model.NodePrefix+as.Node, ns); err != nil {
		return reserved, err
	}
	p := model.Placed{Region: g.Region, Epoch: g.Epoch, Herd: spec.Herd, Boot: ns.Boot, Address: addr.String(), Needs: spec.Process(as.Slice, members).Needs, Members: members, Outage: g.outage}
	p.Program, p.Role = spec.Program != nil, roleOf(spec, g, as.Slice)
	if p.Program || spec.Terms != nil {
		p.Started = now.Unix()
		if !p.Program {
			p.Since = model.NanosOf(now)
		}
		if p.GPUs, p.Needs, err = allocateGPUs(tx, as.Node, ns.GPUTypes(), p.Needs); err != nil {
			return reserved, err
		}
	}
	if err := errors.Join(addPlacement(tx, as.Node, spec.ID, as.Slice, p), model.Charge(tx, now, spec, as.Slice, &p, 1)); err != nil {
		return reserved, err
	}
	pending, _, err := h.tables.Slice(tx, spec.ID, as.Slice)
	if err != nil {
		return reserved, err
	}
	return p.Needs, barn.Put(tx, model.SliceKey(spec.ID, as.Slice), model.SliceState{
		Region: g.Region, Epoch: g.Epoch, Phase: model.SliceAssigned,
		Node: as.Node, Boot: ns.Boot, Address: p.Address, EarlierAttempts: pending.EarlierAttempts, Times: times, Role: p.Role,
	})
}

// firstAddress reserves the low addresses of a node's /64 for the node itself.
const (
	firstAddress = 0x1000
	addressRing  = 1 << 32
)

// nthAddress returns the n-th slice address in a node's /64. It wraps around after addressRing addresses.
func nthAddress(prefix netip.Prefix, n uint64) (netip.Addr, error) {
	if !prefix.Addr().Is6() || prefix.Bits() != 64 {
		return netip.Addr{}, errs.E(errs.Internal, "choose address", "%s is not a /64 prefix", prefix)
	}
	a := prefix.Masked().Addr().As16()
	n = firstAddress + n%addressRing
	for i := range 8 {
		a[15-i] = byte(n >> (8 * i))
	}
	return netip.AddrFrom16(a), nil
}

// addPlacement and removePlacement keep /placed and the herd's total in /herdused consistent. No other code adds or
// removes placements.
func addPlacement(tx *barn.Tx, node, run, slice string, p model.Placed) error {
	used, _, err := barn.Get[scheduler.Resources](tx, model.HerdUsedPrefix+p.Herd)
	if err != nil {
		return err
	}
	if err := barn.Put(tx, model.HerdUsedPrefix+p.Herd, used.Plus(p.Needs)); err != nil {
		return err
	}
	return barn.Put(tx, model.PlacedKey(node, run, slice), p)
}

func removePlacement(tx *barn.Tx, node, run, slice string) (model.Placed, error) {
	key := model.PlacedKey(node, run, slice)
	p, ok, err := barn.Get[model.Placed](tx, key)
	if err != nil || !ok {
		return p, err
	}
	used, _, err := barn.Get[scheduler.Resources](tx, model.HerdUsedPrefix+p.Herd)
	if err != nil {
		return p, err
	}
	tx.Delete(key)
	if used = used.Minus(p.Needs); used == (scheduler.Resources{}) {
		tx.Delete(model.HerdUsedPrefix + p.Herd)
		return p, nil
	}
	return p, barn.Put(tx, model.HerdUsedPrefix+p.Herd, used)
}
