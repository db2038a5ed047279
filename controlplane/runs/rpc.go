package runs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
)

// Submit validates a run and records it in one Raft entry. If the same principal repeats a request ID, Submit
// returns the original run without validating it again. The retry therefore succeeds even if something was deleted
// or a quota was lowered in the meantime.
//
// Errors: Invalid, with the offending field; NotFound if the herd or a blob does not exist; Exhausted if the run
// exceeds the quota; Conflict if the request ID was used for a different submission.
func (m *Manager) Submit(ctx context.Context, principal string, req *apiv1.SubmitRunRequest) (*apiv1.Run, error) {
	return m.submit(ctx, principal, req, submitOptions{})
}

// SubmitAcrossHerds is like Submit, but the run may read the tables of the herds for which mayRunIn returns true.
func (m *Manager) SubmitAcrossHerds(ctx context.Context, principal string, req *apiv1.SubmitRunRequest, mayRunIn func(herd string) bool) (*apiv1.Run, error) {
	return m.submit(ctx, principal, req, submitOptions{mayRunIn: mayRunIn})
}

// CheckScheduled is a dry run of Submit for a schedule. The tables that the pipeline reads need not exist yet. Those
// in the sorted list rewritten may also have other columns, because their writers have yet to run.
func (m *Manager) CheckScheduled(ctx context.Context, principal string, req *apiv1.SubmitRunRequest, rewritten ...string) (*apiv1.Run, error) {
	req.DryRun = true
	return m.submit(ctx, principal, req, submitOptions{mayLackTables: true, rewritten: rewritten})
}

// submitOptions holds the options that only the control plane's own submissions can set.
type submitOptions struct {
	copies      map[string]int32       // passed to plan.Plan.Scaled
	releaseOnly bool                   // see checkpoint.Start
	mayRunIn    func(herd string) bool // see SubmitAcrossHerds

	// See CheckScheduled.
	mayLackTables bool
	rewritten     []string
}

// submit implements Submit and accepts internal options.
func (m *Manager) submit(ctx context.Context, principal string, req *apiv1.SubmitRunRequest, opts submitOptions) (*apiv1.Run, error) {
	const op = "submit run"
	received := time.Now()
	if _, err := m.currentTerm(op); err != nil {
		return nil, err
	}
	v, err := m.localView(ctx)
	if err != nil {
		return nil, err
	}
	if data, sameRequest, ok := v.StoredResult(ctx, lifecycle.CmdSubmit, principal, req.RequestId); ok && !req.DryRun {
		if !sameRequest {
			return nil, errs.E(errs.Conflict, op, "the request ID was already used for a submission with a different bundle, herd, input or parameter").
				WithField("request_id").WithHint("use a new request ID for each run")
		}
		return m.submittedRun(v, data)
	}
	if err := admission.RequireStored(v, op, "bundle_digest", req.Herd, req.BundleDigest, -1); err != nil {
		if _, ok, herr := m.cfg.Directory.Herd(v, req.Herd); herr == nil && !ok {
			return nil, errs.E(errs.NotFound, op, "herd %q not found", req.Herd).WithField("herd").
				WithHint("list the herds with `runink herd list`, or ask an operator to run `runink herd put %s`", req.Herd)
		}
		return nil, err
	}
	p, err := m.planToRun(ctx, req, opts)
	if err != nil {
		return nil, err
	}
	if err := m.checkOtherHerds(v, req.Herd, p.built, opts); err != nil {
		return nil, err
	}
	effective, err := m.effectivePlan(ctx, req.BundleDigest, p)
	if err != nil {
		return nil, err
	}
	spec, err := m.specOf(v, principal, req, effective, opts)
	if err != nil {
		return nil, err
	}
	spec.Owner = principal
	spec.TableReads = slices.DeleteFunc(spec.TableReads, func(read model.TableRead) bool {
		_, isRewritten := slices.BinarySearch(opts.rewritten, read.Table)
		return isRewritten
	})
	markWarnings, markErr := admission.CheckMarks(spec, p.built, p.marked, effective == p.marked)
	stateWarnings, stateErr := lifecycle.AdmitIdentity(v, spec, p.built)
	warnings, changeErr := lifecycle.AdmitChange(v, spec)
	tableWarnings, tableErr := checkTables(v, spec, effective, opts)
	originWarnings, originErr := m.warnOfUnresolved(v, spec, p.built)
	if err := cmp.Or(admission.Check(m.cfg.Directory, v, spec), markErr, stateErr, changeErr, tableErr, originErr, lifecycle.CheckResume(v, spec)); err != nil {
		return nil, err
	}
	if spec.ExternalWrites, err = metastore.ExternalTables(v, spec.Herd, dataset.Published(p.built, spec.Params)); err != nil {
		return nil, err
	}
	warnings = slices.Concat(markWarnings, originWarnings, stateWarnings, tableWarnings, warnings, m.abandonedSources(ctx, v, spec))
	if spec.Reread && !opts.releaseOnly {
		for _, r := range p.built.Replacements() {
			if warning := r.Warning(); warning != "" {
				warnings = append(warnings, warning)
			}
		}
	}
	withWarnings := func(run *apiv1.Run, err error) (*apiv1.Run, error) {
		if err == nil {
			run.Warnings = warnings
		}
		return run, err
	}
	if req.DryRun {
		return withWarnings(m.dryRun(v, principal, spec))
	}
	if effective != p.built {
		if spec.Stream != nil && v.Has(feature.CheckpointPlans) {
			spec.Stream.UnmarkedBundle = req.BundleDigest
		}
		if spec.BundleDigest, err = m.catalog.StoreMarked(ctx, spec.Herd, spec.BundleDigest, p.marked); err != nil {
			return nil, err
		}
	}
	if spec.ID, err = model.NewRunID(time.Now()); err != nil {
		return nil, err
	}
	if spec.HasDeadLetterFile || spec.MaskKey { // The masking key is derived from the herd key that seals dead letters.
		if spec.SealKey, err = m.cfg.HerdKey(ctx, lifecycle.Principal, spec.Herd); err != nil {
			return nil, err
		}
	}
	if spec.Trace, err = admission.NewTrace(ctx, v, received); err != nil {
		return nil, err
	}
	var res json.RawMessage
	if err := m.propose(ctx, principal, lifecycle.CmdSubmit, req.RequestId, false, lifecycle.Submission{Spec: *spec}, &res); err != nil {
		return nil, err
	}
	if err := fault.Hit("runs.submit.committed", req.Herd); err != nil {
		return nil, errs.E(errs.Timeout, op, "%w", err)
	}
	if v, err = m.localView(ctx); err != nil {
		return nil, err
	}
	return withWarnings(m.submittedRun(v, res))
}

// submittedRun returns the run that a CmdSubmit result refers to.
func (m *Manager) submittedRun(v barn.View, result []byte) (*apiv1.Run, error) {
	var res lifecycle.Submitted
	if err := json.Unmarshal(result, &res); err != nil {
		return nil, errs.E(errs.Internal, "decode result of "+lifecycle.CmdSubmit, "%w", err)
	}
	return m.get(v, res.Run)
}

// specOf builds a run's spec from a request and the plan of the request's bundle.
func (m *Manager) specOf(v barn.View, principal string, req *apiv1.SubmitRunRequest, p *plan.Plan, opts submitOptions) (*model.Spec, error) {
	p = p.Scaled(opts.copies)
	s, err := admission.NewSpec(req, p)
	if err == nil {
		err = admission.RequirePlanVersion(s, p, v.StateVersion())
	}
	if err == nil && s.Stream != nil && !v.Has(feature.StateOrigins) {
		s.Stream.Layout.OmitOrigins()
	}
	if err == nil {
		err = admission.PinSystems(m.cfg.Directory, v, s, p, m.cfg.OneNode)
	}
	if err == nil && checkpoint.HasReleasableSources(p) {
		err = addReplaced(v, s, opts.releaseOnly)
	}
	if masks := m.cfg.Directory.Masks; err == nil && masks != nil && masks(v, req.Herd) {
		err = admission.Mask(s, p)
	}
	if check := m.cfg.Directory.Providers; err == nil && check != nil {
		err = check(v, s, p)
	}
	if err != nil {
		return nil, err
	}
	s.MaskKey = p.Version >= 2 && slices.ContainsFunc(slices.Collect(maps.Values(p.Schemas)), plan.Schema.HasTokens)
	admission.AllowIdle(s, p)
	qos, err := admission.SetTerms(m.cfg.Directory, v, s, principal, req.Terms)
	if err := cmp.Or(err, admission.ChooseArch(s, p)); err != nil {
		return nil, err
	}
	admission.AllowScaling(s, p, req.TaskBytes)
	admission.AddPools(s, p)
	if m.cfg.OneNode {
		admission.WaiveSpread(s)
	}
	t, err := m.currentTerm("submit run")
	if err != nil {
		return nil, err
	}
	if err := admission.CheckRegionQOSLimits(qos, s); err != nil {
		return nil, err
	}
	if _, s.TableBytes, err = metastore.Resolve(v, s); err != nil { // checkTables decides whether that is an error.
		s.TableBytes = -1
	}
	return t.placement.FirstFit(v, slices.DeleteFunc(admission.MemoryChoices(s, p), func(larger *model.Spec) bool {
		return admission.CheckRegionQOSLimits(qos, larger) != nil
	}))
}

// dryRun returns the run as it would be placed now, without recording anything.
func (m *Manager) dryRun(v barn.View, principal string, spec *model.Spec) (*apiv1.Run, error) {
	spec.ID, spec.Owner = "dry-run", principal
	st := model.State{Phase: model.RunPending, Regions: make([]model.RegionState, spec.Regions)}
	for i := range st.Regions {
		st.Regions[i] = model.RegionState{Epoch: 1, Phase: model.RegionPending}
	}
	t, err := m.currentTerm("submit run")
	if err != nil {
		return nil, err
	}
	placed, unplaced, err := t.placement.Try(v, spec)
	if err != nil {
		return nil, err
	}
	out, err := toRun(&m.tables, v, spec, &st, 0, true)
	if err != nil {
		return nil, err
	}
	for _, pl := range placed {
		r := out.Regions[pl.Region]
		r.State = model.RegionPlaced
		for _, a := range pl.Assign {
			r.Slices = append(r.Slices, &apiv1.RunSlice{Name: a.Slice, Node: a.Node})
		}
	}
	if len(unplaced) > 0 {
		out.Reason = unplaced[0].Summary
	}
	return out, nil
}

// HerdOf returns the herd of a run, for authorization.
func (m *Manager) HerdOf(r barn.Reader, id string) (string, error) {
	s, err := m.Spec(r, id)
	if err != nil {
		return "", err
	}
	return s.Herd, nil
}

// IsDeadLetter reports whether an output of a run is a dead-letter file.
func IsDeadLetter(r barn.Reader, id, block string) (bool, error) {
	s, _, err := model.ReadRun(r, "read run", id)
	for _, x := range s.Sinks {
		if x.Block == block {
			return x.Rejected, err
		}
	}
	return false, err
}

// Get returns a run as of view v, without its graph.
func (m *Manager) Get(v barn.View, id string) (*apiv1.Run, error) { return m.get(v, id) }

// Show returns a run as of view v, including its graph.
func (m *Manager) Show(ctx context.Context, v barn.View, id string) (*apiv1.Run, error) {
	run, err := m.get(v, id)
	if err != nil {
		return nil, err
	}
	if run.Blocks = m.graph(ctx, run.BundleDigest); run.Blocks != nil && len(run.Outputs) > 0 {
		m.findPublicOutputs(ctx, v, run)
	}
	return run, nil
}

func (m *Manager) get(v barn.View, id string) (*apiv1.Run, error) {
	const op = "read run"
	spec, st, err := m.tables.Run(v, op, id)
	if err != nil {
		return nil, err
	}
	val, _ := v.Get(model.StatePrefix + id)
	out, err := toRun(&m.tables, v, spec, &st, val.Rev, false)
	if err != nil {
		return nil, err
	}
	m.addReason(out)
	return out, cmp.Or(m.addScaling(v, spec, &st, out), m.addStream(v, spec, &st, out, false))
}

// addReason sets r.Reason to the reason why the run's pending regions are waiting. Only the leader knows the reason,
// so on other replicas addReason does nothing.
func (m *Manager) addReason(r *apiv1.Run) {
	t, err := m.currentTerm("read run")
	if err != nil || r.State != model.RunPending && r.State != model.RunRunning {
		return
	}
	if reason, _ := t.placement.Summary(r.Id); reason != "" {
		r.Reason = reason
	}
}

// Cancel cancels a run. It returns a Conflict error if the run has already succeeded or failed, or is being
// committed.
func (m *Manager) Cancel(ctx context.Context, principal, requestID, id string) (*apiv1.Run, error) {
	if err := m.propose(ctx, principal, lifecycle.CmdCancel, requestID, true, lifecycle.Cancellation{Run: id}, nil); err != nil {
		return nil, err
	}
	v, err := m.localView(ctx)
	if err != nil {
		return nil, err
	}
	return m.get(v, id)
}

// Delete removes a finished run and its lineage. Its outputs are garbage-collected once no other run references
// them.
//
// Errors: Conflict if the run has not finished.
func (m *Manager) Delete(ctx context.Context, principal, requestID, id string) error {
	return m.propose(ctx, principal, lifecycle.CmdDelete, requestID, true, lifecycle.Deletion{Runs: []string{id}, FreeSpace: m.cfg.Barn.IsAnyDiskLow()}, nil)
}

// Explain reports why a run's pending regions were not placed in the last placement pass. It works only on the
// leader.
func (m *Manager) Explain(v barn.View, id string) (*apiv1.ExplainRunResponse, error) {
	t, err := m.currentTerm("explain run")
	if err != nil {
		return nil, err
	}
	spec, st, err := model.ReadRun(v, "explain run", id)
	if err != nil {
		return nil, err
	}
	out := &apiv1.ExplainRunResponse{Summary: "run " + id + " is " + st.Phase}
	if reason := cmp.Or(st.Reason, st.WaitReason()); reason != "" {
		out.Summary += ": " + reason
	}
	unplaced, err := t.placement.Explain(v, &spec)
	if err != nil {
		return nil, err
	}
	for i, u := range unplaced {
		if i == 0 {
			out.Summary = u.Summary
		}
		for _, r := range u.Reasons {
			out.Reasons = append(out.Reasons, &apiv1.PlacementReason{
				Slice: r.Slice, Node: r.Node, Dimension: r.Dimension, Wanted: r.Wanted, Available: r.Available,
			})
		}
	}
	if out.Reaches, err = m.connections(v, id); err != nil {
		return nil, err
	}
	if len(unplaced) > 0 && spec.Terms != nil && spec.Terms.Pipeline {
		waited := time.Since(cmp.Or(spec.Eligible, spec.Submitted))
		out.Priority = t.placement.Policy().Priority(spec.Herd, spec.Terms, int64(waited.Seconds())).API()
		out.Priority.User, out.Priority.Herd, out.Priority.QosName = spec.Terms.User, spec.Herd, spec.Terms.QOS
	}
	for i, r := range st.Regions {
		attempt := attemptOf(&spec, &st, i)
		if r.LastReason != "" && attempt > 1 && !r.Moving && !r.Preempted && r.Phase != model.RegionFailed {
			out.Earlier = append(out.Earlier, fmt.Sprintf("attempt %d of region %d ended: %s", attempt-1, i, r.LastReason))
		}
		switch {
		case r.Preempted && !st.Final():
			out.Summary = "region " + model.RegionID(id, i) + " is being preempted: " + r.LastReason
		case len(unplaced) > 0 || st.Final() || st.Blocked:
		case r.Phase == model.RegionStopping:
			out.Summary = "region " + model.RegionID(id, i) + " is waiting until every slice of its previous attempt is known to be dead"
		case r.Paused:
			out.Summary = "region " + model.RegionID(id, i) + " will be retried after a backoff: " + r.LastReason
		case r.Phase == model.RegionWaiting && st.Reason == "" && st.Phase != model.RunPublishing && st.Program == nil:
			out.Summary = "region " + model.RegionID(id, i) + " is waiting for its sources to be listed"
		}
	}
	var run apiv1.Run
	err = cmp.Or(m.addScaling(v, &spec, &st, &run), m.addStream(v, &spec, &st, &run, false))
	out.Stream, out.Scaling = run.Stream, run.Scaling
	return out, err
}

// Decisions writes the last n placement decisions of the current leader's term to w, oldest first, as one
// JSON-encoded scheduler.Decision per line. If n is 0, it writes all retained decisions.
//
// Errors: Unavailable if this replica is not the leader; any error from ctx or w.
func (m *Manager) Decisions(ctx context.Context, n int, w io.Writer) error {
	t, err := m.currentTerm("read decisions")
	if err != nil {
		return err
	}
	enc := json.NewEncoder(w)
	return t.placement.Decisions(n, func(d *scheduler.Decision) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return errs.Wrap("write decision", enc.Encode(d))
	})
}
