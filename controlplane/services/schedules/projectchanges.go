package schedules

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// The values of ProjectChange.Action.
const (
	actionAdd    = "add"
	actionUpdate = "update"
	actionRemove = "remove"
)

// deployed is a schedule with its plan, which is empty if the bundle has been lost.
type deployed struct {
	*Schedule
	plan *plan.Plan
}

// comparison compares the pipelines that a request proposes with the schedules of their herd.
type comparison struct {
	r        barn.Reader
	project  projectRecord
	settings *apiv1.ProjectSettings
	proposed map[string]*apiv1.ProjectPipeline
	// isWritten holds the tables that the proposed pipelines write.
	isWritten map[string]bool

	deployed         map[string]deployed
	readers, writers map[string][]deployed // by table
}

func (m *Manager) compare(ctx context.Context, v barn.View, req *apiv1.PlanProjectRequest) (*comparison, error) {
	c := &comparison{
		r: v, settings: req.Settings, proposed: map[string]*apiv1.ProjectPipeline{}, isWritten: map[string]bool{},
		deployed: map[string]deployed{}, readers: map[string][]deployed{}, writers: map[string][]deployed{},
	}
	if err := c.addProposed(req.Pipelines); err != nil {
		return nil, err
	}
	var err error
	if c.project, err = readProject(v, req.Herd, req.Name); err != nil {
		return nil, err
	}
	all, err := List(v, req.Herd)
	if err != nil {
		return nil, err
	}
	for i := range all {
		p, err := m.cfg.Runs.Plan(ctx, all[i].Bundle)
		if errors.Is(err, errs.NotFound) {
			p = &plan.Plan{}
		} else if err != nil {
			return nil, err
		}
		c.addDeployed(deployed{&all[i], p})
	}
	return c, nil
}

func (c *comparison) addProposed(all []*apiv1.ProjectPipeline) error {
	for _, x := range all {
		if c.proposed[x.Name] != nil {
			return errs.E(errs.Invalid, "", "two pipelines are named %s", x.Name).WithField("pipelines").WithHint("give one of them another @name")
		}
		c.proposed[x.Name] = x
		for _, t := range x.Writes {
			if c.isWritten[t.Name] && x.BundleDigest != "" {
				return errs.E(errs.Invalid, "", "table %s has two writers; one is %s", t.Name, x.Name).WithField("pipelines").WithHint("write two tables, and combine them in a third pipeline")
			}
			c.isWritten[t.Name] = true
		}
	}
	return nil
}

func (c *comparison) addDeployed(d deployed) {
	c.deployed[d.Name] = d
	for _, name := range d.plan.ManagedTables(plan.KindSource) {
		c.readers[name] = append(c.readers[name], d)
	}
	for _, name := range d.plan.ManagedTables(plan.KindSink) {
		c.writers[name] = append(c.writers[name], d)
	}
}

func (c *comparison) isRemoved(d deployed) bool {
	return d.Project == c.project.Name && c.proposed[d.Name] == nil
}

// changes returns the changes, sorted by pipeline. A pipeline that does not compile has none.
func (c *comparison) changes() (all []*apiv1.ProjectChange, _ error) {
	for _, x := range c.proposed {
		if x.BundleDigest == "" {
			continue
		}
		change, err := c.changeOf(x)
		if err != nil {
			return nil, err
		}
		if change != nil {
			all = append(all, change)
		}
	}
	for _, d := range c.deployed {
		if c.isRemoved(d) {
			all = append(all, c.removalOf(d))
		}
	}
	slices.SortFunc(all, func(a, b *apiv1.ProjectChange) int { return strings.Compare(a.Pipeline, b.Pipeline) })
	return all, nil
}

// removalOf is breaking if the pipeline would repeat its work when it returns, under another name or by a rollback.
func (c *comparison) removalOf(d deployed) *apiv1.ProjectChange {
	change := &apiv1.ProjectChange{Pipeline: d.Name, Action: actionRemove, Details: c.abandonedTables(d)}
	if hasState(d.plan) {
		change.Breaking = true
		change.Details = append(change.Details, fmt.Sprintf("loses its state; if the file has moved, add @name(%q)", d.Name))
	}
	return change
}

// changeOf returns nil if the pipeline's schedule stays as it is.
func (c *comparison) changeOf(x *apiv1.ProjectPipeline) (*apiv1.ProjectChange, error) {
	change := &apiv1.ProjectChange{Pipeline: x.Name, Action: actionAdd}
	if old, exists := c.deployed[x.Name]; exists {
		change.Action, change.Details = actionUpdate, c.changedSettings(old, x)
		if old.Bundle == x.BundleDigest && len(change.Details) == 0 {
			return nil, nil
		}
		if old.Project != "" && old.Project != c.project.Name {
			change.Conflict = fmt.Sprintf("project %s has a pipeline with this name; change the @name, or first remove it there", old.Project)
		}
		if err := old.checkPartitioning(x.Partitioning); err != nil {
			change.Conflict = fmt.Sprintf("%v; %s", err.Err, err.Hint)
		}
		change.Details = append(change.Details, c.abandonedTables(old)...)
	}
	for _, t := range x.Writes {
		if err := c.addTableChange(change, t); err != nil {
			return nil, err
		}
	}
	return change, nil
}

// isPaused says whether a schedule is paused after the apply. A pause by hand outlives it.
func (c *comparison) isPaused(name string) bool {
	old, exists := c.deployed[name]
	switch target := c.settings.GetPaused(); {
	case !exists || old.Project != "" && target != c.project.Paused:
		return target
	case old.Project == "":
		return old.Paused || target
	}
	return old.Paused
}

func (c *comparison) changedSettings(old deployed, x *apiv1.ProjectPipeline) (details []string) {
	if old.Project != c.project.Name {
		details = append(details, "adopts the existing schedule")
		if len(old.Params) > 0 || old.Terms != nil {
			details = append(details, "drops the flags of `schedule add`")
		}
	} else if c.settings.GetAccount() != c.project.Account || old.Stopped != "" {
		details = append(details, "gets a new owner")
	}
	if isPaused := c.isPaused(x.Name); isPaused && !old.Paused {
		details = append(details, "is paused")
	} else if old.Paused && !isPaused {
		details = append(details, "is resumed")
	}
	for _, in := range x.Inputs {
		if !slices.ContainsFunc(old.Inputs, func(had Input) bool { return had.Block == in.Block && had.Digest == in.Digest }) {
			details = append(details, "has a new copy of "+in.File)
			if old.Partitioned != nil {
				details[len(details)-1] += ", so its partitions are stale until a backfill"
			}
		}
	}
	return details
}

// abandonedTables describes the tables of a schedule that no proposed pipeline writes.
func (c *comparison) abandonedTables(d deployed) (details []string) {
	for _, name := range d.plan.ManagedTables(plan.KindSink) {
		if c.isWritten[name] {
			continue
		}
		detail := "table " + name + " is kept"
		var readers []string
		for _, reader := range c.readers[name] {
			if reader.Name != d.Name && !c.isRemoved(reader) && !c.isRecompiled(reader) {
				readers = append(readers, reader.Name)
			}
		}
		if len(readers) > 0 {
			detail += ", but no longer updated for " + strings.Join(readers, ", ")
		}
		details = append(details, detail)
	}
	return details
}

// isRecompiled reports whether another bundle replaces that of a schedule.
func (c *comparison) isRecompiled(d deployed) bool {
	digest := c.proposed[d.Name].GetBundleDigest()
	return digest != "" && digest != d.Bundle
}

// addTableChange compares a table with what its deployed writer writes, or else with the table itself.
func (c *comparison) addTableChange(change *apiv1.ProjectChange, t *apiv1.ProjectTable) error {
	existing, exists, err := metastore.Find(c.r, metastore.Name{Herd: c.project.Herd, Table: t.Name})
	if err != nil {
		return err
	}
	stored := table.Describe(existing.Schema, existing.Layout)
	before, isOwn := stored, false
	for _, writer := range c.writers[t.Name] {
		before = table.DescribeSink(writer.plan, sinkOf(writer.plan, t.Name))
		switch {
		case writer.Name == change.Pipeline:
			isOwn = true
		case !c.isRemoved(writer) && c.proposed[writer.Name] == nil:
			change.Conflict = fmt.Sprintf("schedule %s also writes table %s; remove that schedule, or adopt it with @name(%[1]q)", writer.Name, t.Name)
		}
	}
	if !isOwn {
		change.Details = append(change.Details, "writes "+t.Name)
	}
	if exists && existing.Definition == nil && stored.Layout != t.Layout {
		change.Conflict = fmt.Sprintf("table %s is %s, but would be %s; write another table, or drop this one first", t.Name, stored.Layout, t.Layout)
	}
	if len(before.Types) > 0 {
		c.addColumnChanges(change, t, before.Types)
		addMarkChanges(change, t, before.Marks, len(c.writers[t.Name]) > 0)
	}
	return nil
}

// addMarkChanges finds a removed mark only if it has compared two plans. A table also has the marks that its runs get from the catalog.
func addMarkChanges(change *apiv1.ProjectChange, t *apiv1.ProjectTable, before map[string]string, isFromPlan bool) {
	for _, name := range slices.Sorted(maps.Keys(t.Columns)) {
		switch had, has := before[name], t.Pii[name]; {
		case has != "" && has != had:
			change.Details = append(change.Details, fmt.Sprintf("marks column %s.%s as PII (%s)", t.Name, name, has))
		case has == "" && had != "" && isFromPlan:
			change.Breaking = true // Viewers may get the values.
			change.Details = append(change.Details, fmt.Sprintf("no longer marks column %s.%s as PII", t.Name, name))
		}
	}
}

func (c *comparison) addColumnChanges(change *apiv1.ProjectChange, t *apiv1.ProjectTable, before map[string]string) {
	var lost []string
	for name, old := range mapsx.Sorted(before) {
		if now, exists := t.Columns[name]; !exists {
			lost = append(lost, name)
			change.Details = append(change.Details, fmt.Sprintf("removes column %s.%s", t.Name, name))
		} else if now != old {
			lost = append(lost, name)
			change.Details = append(change.Details, fmt.Sprintf("changes column %s.%s from %s to %s", t.Name, name, old, now))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.Columns)) {
		if _, existed := before[name]; !existed {
			change.Details = append(change.Details, fmt.Sprintf("adds column %s.%s", t.Name, name))
		}
	}
	if len(lost) > 0 { // The change breaks queries and dashboards too, of which the cluster knows nothing.
		change.Breaking = true
		c.addBroken(change, t.Name, lost)
	}
}

// hasState reports whether a pipeline would repeat its work under another name. A new schedule with on= runs at once, which does
// harm if it appends.
func hasState(p *plan.Plan) bool {
	followsTables := p.Schedule != nil && len(p.Schedule.On) > 0
	return p.Partitioned != nil || p.Stream != nil || slices.ContainsFunc(p.Blocks, func(b plan.Block) bool {
		return b.Connector != nil && b.Connector.Resume || b.Appends && followsTables
	})
}

// sinkOf returns the sink that writes a table.
func sinkOf(p *plan.Plan, name string) *plan.Block {
	return &p.Blocks[slices.IndexFunc(p.Blocks, func(b plan.Block) bool { return b.Kind == plan.KindSink && b.ManagedTable() == name })]
}
