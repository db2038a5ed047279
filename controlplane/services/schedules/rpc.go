package schedules

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Put adds a schedule, or replaces the existing schedule of the same pipeline. It does a dry run first, and rejects
// the schedule if its runs would be rejected.
func (m *Manager) Put(ctx context.Context, o Owner, req *apiv1.PutScheduleRequest) (*apiv1.Schedule, error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	if data, sameRequest, ok := v.StoredResult(ctx, CmdPut, cmp.Or(o.By, o.Principal), req.RequestId); ok && sameRequest {
		var s Schedule
		if err := json.Unmarshal(data, &s); err != nil {
			return nil, errs.E(errs.Internal, "decode result of "+CmdPut, "%w", err)
		}
		return m.message(v, &s)
	}
	d, err := m.buildDefinition(ctx, req)
	if err != nil {
		return nil, err
	}
	trial, err := m.cfg.Runs.CheckScheduled(ctx, o.Principal, m.firstRequest(d))
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if v, err = m.view(ctx); err != nil {
		return nil, err
	}
	missing, err := warnOfMissingTable(v, &Schedule{Definition: *d})
	if err != nil {
		return nil, err
	}
	warnings := append(trial.GetWarnings(), missing...)
	if old, err := Read(v, "add schedule", d.Herd, d.Name); err == nil {
		replaced, err := m.checkReplacement(ctx, &old.Definition, d)
		if err != nil {
			return nil, err
		}
		warnings = append(warnings, replaced...)
		m.submitBeforeReplacing(ctx, v, old)
	} else if !errors.Is(err, errs.NotFound) {
		return nil, err
	}
	added, err := m.change(ctx, cmp.Or(o.By, o.Principal), CmdPut, req.RequestId, putPayload{*d, o})
	if err == nil {
		added.Warnings = warnings
	}
	return added, err
}

// firstRequest returns the submission for the dry run of a schedule.
func (m *Manager) firstRequest(d *Definition) *apiv1.SubmitRunRequest {
	req := d.request(m.cfg.Clock.Now().Truncate(time.Minute))
	if d.Partitioned != nil {
		req.Params[plan.ParamPartition] = d.Partitioned.Since
	}
	return req
}

func warnOfMissingTable(r barn.Reader, s *Schedule) (warnings []string, _ error) {
	last, err := newTriggerGraph(r, nil).lastChange(s)
	if err != nil || last.missing == "" {
		return nil, err
	}
	return []string{"table " + last.missing + " does not exist; no change starts a run until it does"}, nil
}

// submitBeforeReplacing submits any run whose time has come under the old definition. A change of tables waits for the new one.
// The caller must hold mu.
func (m *Manager) submitBeforeReplacing(ctx context.Context, v barn.View, old Schedule) {
	old.On = nil
	if err := m.processSchedule(ctx, v, &old, nil); err != nil {
		m.cfg.Log.Warn("failed to submit a due run before replacing its schedule", "herd", old.Herd, "schedule", old.Name, "err", err)
	}
}

// checkReplacement refuses to replace the schedule of another pipeline that has the same name. It announces any other
// replacement, because pipelines in two directories can have the same relative URIs.
func (m *Manager) checkReplacement(ctx context.Context, old, d *Definition) (warnings []string, err error) {
	if slices.Equal(old.blobs(), d.blobs()) && maps.Equal(old.Params, d.Params) {
		return nil, nil
	}
	p, err := m.cfg.Runs.Plan(ctx, d.Bundle)
	if err != nil {
		return nil, err
	}
	adoption := plan.Adoption{State: "the schedule", Pipeline: d.Name}
	if oldPlan, err := m.cfg.Runs.Plan(ctx, old.Bundle); err == nil {
		adoption.Saved = oldPlan.Identity()
	} else if !errors.Is(err, errs.NotFound) { // Adding the schedule again is how a lost bundle is repaired.
		return nil, err
	}
	warning, refusal := p.Identity().Adopt(adoption)
	if refusal != nil {
		return nil, errs.E(errs.Conflict, "add schedule", "%w", refusal).WithHint("%s; or first run `runink schedule remove %s`", refusal.Hint, d.Name)
	}
	return []string{cmp.Or(warning, "this replaces the existing schedule "+d.Name+"; to keep two schedules, give each pipeline its own @name")}, nil
}

// buildDefinition builds a schedule's definition from the request and the bundle's plan.
func (m *Manager) buildDefinition(ctx context.Context, req *apiv1.PutScheduleRequest) (*Definition, error) {
	const op = "add schedule"
	p, err := m.cfg.Runs.Plan(ctx, req.BundleDigest)
	if err != nil {
		return nil, err
	}
	if p.Schedule == nil && p.Partitioned == nil {
		return nil, errs.E(errs.Invalid, op, "pipeline %s has no @schedule", p.Name).WithField("bundle_digest").
			WithHint(`add @schedule("0 6 * * *") above Scenario: and rebuild the pipeline`)
	}
	for _, name := range p.ParamsOfSchedule() {
		if _, ok := req.Params[name]; ok {
			return nil, errs.E(errs.Invalid, op, "the schedule sets this parameter for each run").WithField("params." + name).WithHint("omit the parameter")
		}
	}
	if len(req.Terms.GetDependencies()) > 0 {
		return nil, errs.E(errs.Unimplemented, op, "scheduled runs cannot have dependencies").WithField("terms.dependencies").
			WithHint("add the schedule after its dependencies have finished")
	}
	return m.definitionOf(p, req)
}

func (m *Manager) definitionOf(p *plan.Plan, req *apiv1.PutScheduleRequest) (_ *Definition, err error) {
	when := cmp.Or(p.Schedule, &plan.Schedule{}) // Without one, only backfills start runs.
	d := &Definition{
		Herd: req.Herd, Name: p.Name, Bundle: req.BundleDigest, Params: req.Params, HasScheduledParam: p.HasScheduledParam(),
		Times: when.Times, Zone: when.Zone, Missed: when.Missed, Overlap: when.Overlap, On: when.On, Partitioned: p.Partitioned, Reads: p.PartitionInputs,
	}
	if proto.Size(req.Terms) > 0 {
		// Omit empty terms. A replica below state version 3 does not know the field and would drop it even if it is
		// empty, so its state would differ from that of newer replicas.
		d.Terms = req.Terms
	}
	for _, in := range req.Inputs {
		d.Inputs = append(d.Inputs, Input{Block: in.Block, Digest: in.Digest, Size: in.Size, File: in.File, URI: in.Uri})
	}
	if len(d.On) > 0 || d.Partitioned != nil {
		params := map[string]string{}
		maps.Copy(params, d.Params)
		for _, name := range p.ParamsOfSchedule() {
			params[name] = "*"
		}
		d.Writes, d.Publishes = p.ManagedTables(plan.KindSink), dataset.Published(p, params)
	}
	if d.Times != "" || d.isManual() && p.Schedule != nil {
		_, err = m.calendars.get(d)
	}
	return d, err
}

// Pause stops a schedule from submitting runs.
func (m *Manager) Pause(ctx context.Context, principal string, req *apiv1.PauseScheduleRequest) (*apiv1.Schedule, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.change(ctx, principal, CmdPause, req.RequestId, change{Herd: req.Herd, Name: req.Name})
}

// Resume reactivates a paused or stopped schedule.
//
// Errors: Denied if the schedule's owner is no longer allowed to run pipelines in the herd.
func (m *Manager) Resume(ctx context.Context, principal string, req *apiv1.ResumeScheduleRequest) (*apiv1.Schedule, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	s, err := Read(v, "resume schedule", req.Herd, req.Name)
	if err != nil {
		return nil, err
	}
	if err := m.cfg.Authorize(v, s.Owner, s.Herd); isAuthError(err) {
		return nil, errs.E(errs.Denied, "resume schedule", "the schedule runs as %s: %s", s.Owner.Principal, cause(err)).
			WithHint("add the schedule again to become its owner: runink schedule add FILE.dsl")
	} else if err != nil {
		return nil, err
	}
	return m.change(ctx, principal, CmdResume, req.RequestId, change{Herd: req.Herd, Name: req.Name})
}

// Delete removes a schedule.
func (m *Manager) Delete(ctx context.Context, principal string, req *apiv1.DeleteScheduleRequest) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.propose(ctx, principal, CmdDelete, req.RequestId, change{Herd: req.Herd, Name: req.Name}, &Schedule{})
	m.wakeLead() // Other schedules may have been waiting for it.
	return err
}

// Get returns a schedule.
func (m *Manager) Get(ctx context.Context, req *apiv1.GetScheduleRequest) (*apiv1.Schedule, error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	s, err := Read(v, "read schedule", req.Herd, req.Name)
	if err != nil {
		return nil, err
	}
	return m.message(v, &s)
}

// List returns a herd's schedules, or those of all herds if herd is empty.
func (m *Manager) List(ctx context.Context, herd string) (*apiv1.ListSchedulesResponse, error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	all, err := List(v, herd)
	if err != nil {
		return nil, err
	}
	out := &apiv1.ListSchedulesResponse{}
	triggers := newTriggerGraph(v, all)
	for _, s := range all {
		x, err := m.messageIn(v, &s, triggers)
		if err != nil {
			return nil, err
		}
		out.Schedules = append(out.Schedules, x)
	}
	return out, nil
}

func (m *Manager) view(ctx context.Context) (barn.View, error) {
	return m.cfg.Barn.View(ctx, barn.Linearizable)
}

// change proposes a user's command and wakes Lead. The caller must hold mu.
func (m *Manager) change(ctx context.Context, principal, kind, requestID string, payload any) (*apiv1.Schedule, error) {
	var s Schedule
	if err := m.propose(ctx, principal, kind, requestID, payload, &s); err != nil {
		return nil, err
	}
	m.wakeLead()
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	return m.message(v, &s)
}

// message converts a schedule to its API message.
func (m *Manager) message(v barn.View, s *Schedule) (*apiv1.Schedule, error) {
	all, err := List(v, s.Herd)
	if err != nil {
		return nil, err
	}
	return m.messageIn(v, s, newTriggerGraph(v, all))
}

func (m *Manager) messageIn(v barn.View, s *Schedule, triggers *triggerGraph) (*apiv1.Schedule, error) {
	out := &apiv1.Schedule{
		Herd: s.Herd, Name: s.Name, Owner: s.Owner.Principal, State: s.state(), Reason: s.SkipReason,
		Times: s.Times, Zone: s.Zone, Missed: s.Missed, Overlap: s.Overlap,
		BundleDigest: s.Bundle, Params: s.Params, Inputs: s.request(time.Time{}).Inputs,
		Added: apiclient.Timestamp(s.Added), Waiting: apiclient.Timestamp(s.Deferred), Last: apiclient.Timestamp(s.RunTime), LastRun: s.Run, Terms: s.Terms, On: s.On,
		Project: s.Project,
	}
	if s.Stopped != "" {
		out.Reason = s.Stopped
	}
	next, err := m.nextTime(s)
	if err != nil {
		return nil, err
	}
	out.Next = apiclient.Timestamp(next)
	if s.Partitioned != nil {
		summary, latestStale, err := summarizePartitions(v, s)
		if err != nil {
			return nil, err
		}
		out.PartitionBy, out.Reason = s.Partitioned.By, cmp.Or(out.Reason, summary)
		out.PartitionZone = s.Partitioned.Zone
		out.PartitionsSucceeded, out.LatestPartition = countSucceeded(v, s)
		out.LatestPartition = max(out.LatestPartition, latestStale)
	} else if len(s.On) > 0 && out.State == active {
		change, waits, err := triggers.due(s)
		if err != nil {
			return nil, err
		}
		if change.commit != 0 {
			waits = "starting a run"
		}
		out.Reason = cmp.Or(waits, out.Reason)
	}
	if s.Run != "" {
		r, err := m.cfg.Runs.Get(v, s.Run)
		if err != nil && !errors.Is(err, errs.NotFound) {
			return nil, err
		}
		out.LastState = r.GetState()
	}
	return out, nil
}
