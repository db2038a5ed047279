package schedules

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// GetProject describes the last apply of a project.
func (m *Manager) GetProject(ctx context.Context, req *apiv1.GetProjectRequest) (*apiv1.Project, error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	p, err := readProject(v, req.Herd, req.Name)
	return p.message(), err
}

// PlanProject lists the changes that ApplyProject would make.
func (m *Manager) PlanProject(ctx context.Context, req *apiv1.PlanProjectRequest) (*apiv1.ProjectPlan, error) {
	_, changes, err := m.planProject(ctx, req)
	return changes, err
}

func (m *Manager) planProject(ctx context.Context, req *apiv1.PlanProjectRequest) (*comparison, *apiv1.ProjectPlan, error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, nil, err
	}
	c, err := m.compare(ctx, v, req)
	if err != nil {
		return nil, nil, err
	}
	changes, err := c.changes()
	return c, &apiv1.ProjectPlan{Revision: c.project.Revision, Changes: changes}, err
}

// ApplyProject replaces the schedules of a project in one log entry. It does a dry run of each pipeline that changes, and reports all
// that fail.
//
// Errors: Conflict if the project is at another revision, or if a change is breaking and not allowed.
func (m *Manager) ApplyProject(ctx context.Context, o Owner, req *apiv1.ApplyProjectRequest) (*apiv1.Project, error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	principal := cmp.Or(o.By, o.Principal)
	var applied projectRecord
	if data, sameRequest, ok := v.StoredResult(ctx, CmdApply, principal, req.RequestId); ok && sameRequest {
		err := json.Unmarshal(data, &applied)
		return applied.message(), errs.Wrap("decode result of "+CmdApply, err)
	}
	proposal, definitions, err := m.readBundles(ctx, v, req)
	if err != nil {
		return nil, err
	}
	c, planned, err := m.planProject(ctx, proposal)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(c.project.checkRevision(req.Revision), checkChanges(planned.Changes, req.AllowBreaking)); err != nil {
		return nil, err
	}
	payload := c.payload(planned.Changes, definitions, o, req.Commit)
	if len(planned.Changes) == 0 && payload.Project == c.project && req.Revision > 0 {
		return c.project.message(), nil
	}
	warnings, err := m.checkApplied(ctx, c, &payload)
	if err != nil {
		return nil, err
	}
	m.mu.Lock() // The dry runs take too long to hold up all schedules, so the changes are computed again.
	defer m.mu.Unlock()
	if err := m.prepareApply(ctx, proposal, planned, &payload); err != nil {
		return nil, err
	}
	if err := m.propose(ctx, principal, CmdApply, req.RequestId, payload, &applied); err != nil {
		return nil, err
	}
	m.wakeLead()
	out := applied.message()
	out.Warnings = warnings
	return out, nil
}

// readBundles takes what the pipelines write from their bundles, so that a client cannot hide a breaking change.
func (m *Manager) readBundles(ctx context.Context, v barn.View, req *apiv1.ApplyProjectRequest) (*apiv1.PlanProjectRequest, map[string]*appliedSchedule, error) {
	proposal := &apiv1.PlanProjectRequest{Herd: req.Herd, Name: req.Name, Settings: req.Settings}
	definitions := map[string]*appliedSchedule{}
	for _, x := range req.Pipelines {
		if err := admission.RequireStored(v, opApply, "pipelines."+x.Name, req.Herd, x.BundleDigest, -1); err != nil {
			return nil, nil, err
		}
		p, err := m.cfg.Runs.Plan(ctx, x.BundleDigest)
		if err != nil {
			return nil, nil, errs.Wrap(x.Name, err)
		}
		if p.Name != x.Name {
			return nil, nil, errs.E(errs.Invalid, opApply, "the bundle of %s contains pipeline %s", x.Name, p.Name).WithField("pipelines").WithHint("send the name from the bundle's plan")
		}
		definition, err := m.definitionOf(p, &apiv1.PutScheduleRequest{Herd: req.Herd, BundleDigest: x.BundleDigest, Inputs: x.Inputs})
		if err != nil {
			return nil, nil, err
		}
		d := &appliedSchedule{Definition: *definition}
		d.Project = req.Name
		definitions[x.Name] = d
		read := &apiv1.ProjectPipeline{Name: x.Name, BundleDigest: x.BundleDigest, Inputs: x.Inputs, Partitioning: p.Partitioned.String()}
		for _, name := range p.ManagedTables(plan.KindSink) {
			sink := sinkOf(p, name)
			written := table.DescribeSink(p, sink)
			read.Writes = append(read.Writes, &apiv1.ProjectTable{Name: name, Columns: written.Types, Pii: written.Marks, Layout: written.Layout})
			if marks := table.SchemaOf(p, sink, p.MaskedColumns(sink, false)).Marks(); len(marks) > 0 {
				d.Marks = append(d.Marks, tableMarks{name, marks})
			}
		}
		proposal.Pipelines = append(proposal.Pipelines, read)
	}
	return proposal, definitions, nil
}

func checkChanges(changes []*apiv1.ProjectChange, allowsBreaking bool) error {
	var conflicts, breaking []string
	for _, change := range changes {
		if change.Conflict != "" {
			conflicts = append(conflicts, change.Pipeline+": "+change.Conflict)
		}
		if change.Breaking && !allowsBreaking {
			breaking = append(breaking, change.Pipeline)
		}
	}
	switch {
	case len(conflicts) > 0:
		return errs.E(errs.Conflict, opApply, "%s", listProblems(conflicts)).WithHint("nothing was changed")
	case len(breaking) > 0:
		return errs.E(errs.Conflict, opApply, "breaking change in %s", strings.Join(abridge(breaking), ", ")).WithHint("nothing was changed; to apply it anyway, add --allow-breaking")
	}
	return nil
}

// maxProblems keeps an error within the size of a gRPC trailer.
const maxProblems = 20

func abridge(all []string) []string {
	if len(all) <= maxProblems {
		return all
	}
	return append(all[:maxProblems:maxProblems], fmt.Sprintf("and %d more", len(all)-maxProblems))
}

func listProblems(all []string) string {
	if len(all) == 1 {
		return all[0]
	}
	return fmt.Sprintf("%d pipelines are refused:\n  %s", len(all), strings.Join(abridge(all), "\n  "))
}

func (c *comparison) payload(changes []*apiv1.ProjectChange, definitions map[string]*appliedSchedule, o Owner, commit string) applyPayload {
	p := applyPayload{Project: c.project, Owner: o}
	p.Project.Commit = commit
	p.Project.Account, p.Project.Paused = c.settings.GetAccount(), c.settings.GetPaused()
	for _, change := range changes {
		if change.Action == actionRemove {
			p.Remove = append(p.Remove, change.Pipeline)
		} else {
			a := *definitions[change.Pipeline]
			a.Paused = c.isPaused(change.Pipeline)
			p.Put = append(p.Put, a)
		}
	}
	return p
}

// checkApplied checks each schedule of a payload as Put would.
func (m *Manager) checkApplied(ctx context.Context, c *comparison, p *applyPayload) (warnings []string, _ error) {
	written := slices.Sorted(maps.Keys(c.isWritten))
	var problems []string
	var first error
	for i := range p.Put {
		d := &p.Put[i].Definition
		more, err := m.checkOneApplied(ctx, c, p.Owner, d, written)
		if isRejection(err) {
			first = cmp.Or(first, err)
			problems = append(problems, strings.TrimSuffix(fmt.Sprintf("%s: %v; %s", d.Name, err, errs.HintOf(err)), "; "))
		} else if err != nil {
			return nil, err
		}
		for _, warning := range more {
			warnings = append(warnings, d.Name+": "+warning)
		}
	}
	if first != nil {
		return nil, errs.E(errs.KindOf(first), opApply, "%s", listProblems(problems)).WithHint("nothing was changed")
	}
	return warnings, nil
}

func (m *Manager) checkOneApplied(ctx context.Context, c *comparison, o Owner, d *Definition, written []string) (warnings []string, _ error) {
	if old, exists := c.deployed[d.Name]; exists && old.Project == "" {
		if _, err := m.checkReplacement(ctx, &old.Definition, d); err != nil {
			return nil, err
		}
	}
	if d.isManual() {
		return nil, nil
	}
	trial, err := m.cfg.Runs.CheckScheduled(ctx, o.Principal, m.firstRequest(d), written...)
	if err != nil {
		return nil, err
	}
	outside := &Schedule{Definition: *d}
	outside.On = slicesx.Without(d.On, func(table string) bool { return c.isWritten[table] })
	missing, missingErr := warnOfMissingTable(c.r, outside)
	outdated, err := m.warnOfOldColumns(ctx, c, d)
	return slices.Concat(trial.GetWarnings(), missing, outdated), cmp.Or(missingErr, err)
}

// warnOfOldColumns warns of the tables that lack a column of a reader until their writer has run.
func (m *Manager) warnOfOldColumns(ctx context.Context, c *comparison, d *Definition) (warnings []string, _ error) {
	p, err := m.cfg.Runs.Plan(ctx, d.Bundle)
	if err != nil {
		return nil, err
	}
	for _, b := range p.Blocks {
		if b.TableColumns == nil || b.TableVersion != 0 || !c.isWritten[b.ManagedTable()] {
			continue
		}
		t, exists, err := metastore.Find(c.r, metastore.Name{Herd: d.Herd, Table: b.ManagedTable()})
		if err != nil {
			return nil, err
		}
		if exists && t.Schema.CheckReader(t.Table, b.TableColumns) != nil {
			warnings = append(warnings, "table "+t.Table+" still has its old columns, so this pipeline cannot run before the table's writer has")
		}
	}
	return slices.Compact(warnings), nil
}

// prepareApply checks that the changes are still those that were planned. The caller must hold mu.
func (m *Manager) prepareApply(ctx context.Context, proposal *apiv1.PlanProjectRequest, planned *apiv1.ProjectPlan, p *applyPayload) error {
	c, now, err := m.planProject(ctx, proposal)
	if err != nil {
		return err
	}
	if err := c.project.checkRevision(planned.Revision); err != nil {
		return err
	}
	if !proto.Equal(now, planned) {
		return errs.E(errs.Conflict, opApply, "the schedules of herd %s were changed concurrently", proposal.Herd).WithHint("nothing was changed; apply again")
	}
	v, err := m.view(ctx)
	if err != nil {
		return err
	}
	for i := range p.Put {
		a := &p.Put[i]
		a.Paused = c.isPaused(a.Name)
		if old, exists := c.deployed[a.Name]; exists {
			m.submitBeforeReplacing(ctx, v, *old.Schedule)
		}
	}
	return nil
}
