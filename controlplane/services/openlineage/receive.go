package openlineage

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	ol "github.com/runink/runink/controlplane/governance/openlineage"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// postPayload is the payload of cmdPost. It holds the contents of one event, converted to Runink's types.
type postPayload struct {
	Herd    string             `json:"herd"`
	Run     *governance.JobRun `json:"run,omitempty"`
	Reports []catalog.Report   `json:"reports,omitempty"`
	Checks  []checkResults     `json:"checks,omitempty"`
	// From and To are the run's nominal times, if it has both.
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to,omitzero"`

	ownNamespace string // the namespace under which the herd's files are reported to other tools
	size         int    // estimated stored size; see addSize
}

type checkResults struct {
	URI        string              `json:"uri"`
	Assertions []dataset.Assertion `json:"assertions"`
}

// Post implements OpenLineageService.
func (s *server) Post(ctx context.Context, req *v1.PostLineageRequest) (*v1.PostLineageResponse, error) {
	herd := req.GetHerd()
	if herds := service.CallerOf(ctx).HerdsToList(""); herd == "" && len(herds) == 1 {
		herd = herds[0]
	}
	if herd == "" {
		return nil, errs.E(errs.Invalid, opPost, "cannot determine the event's herd").WithField("herd").WithHint("use an API key that belongs to a herd, or add ?herd=NAME to the URL")
	}
	release, err := s.parseSlots.Take(ctx, herd)
	if err != nil {
		return nil, err
	}
	defer release()
	e, err := parse(req.GetEvent())
	if err != nil {
		return nil, err
	}
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	cluster, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	p := &postPayload{Herd: herd, ownNamespace: ol.Namespace(cluster.Name, herd)}
	if e.Job != nil && e.Job.Namespace == p.ownNamespace { // ignore the cluster's own events if a proxy sends them back
		return &v1.PostLineageResponse{}, nil
	}
	if err := p.read(e, time.Now()); err != nil {
		return nil, err
	}
	data, err := json.Marshal(p)
	if err != nil {
		return nil, errs.Wrap(opPost, err)
	}
	if len(data) > maxPayloadBytes {
		return nil, payloadTooLarge()
	}
	release()
	return &v1.PostLineageResponse{}, s.host.ProposeEncoded(ctx, service.CallerOf(ctx).String(), cmdPost, data, "", nil)
}

func applyPost(tx *barn.Tx, m barn.Meta, p postPayload) (none, error) {
	err := catalog.RequireHerd(tx, opPost, p.Herd)
	if err == nil && p.Run != nil {
		err = cmp.Or(p.recordExternalWrites(tx, m.Time), governance.StoreJobRun(tx, *p.Run))
	}
	for _, r := range p.Reports {
		err = cmp.Or(err, catalog.Observe(tx, r))
	}
	for _, c := range p.Checks {
		err = cmp.Or(err, catalog.RecordChecks(tx, p.Run, c.URI, c.Assertions))
	}
	return none{}, err
}

// recordExternalWrites tells the external tables of the first event in which a run succeeds. It must precede StoreJobRun.
func (p *postPayload) recordExternalWrites(tx *barn.Tx, now time.Time) error {
	earlier, err := p.Run.Stored(tx)
	if err != nil || p.Run.State != governance.JobSucceeded || earlier.State != "" && earlier.State != governance.JobRunning {
		return err
	}
	var uris []string
	for _, d := range slices.Concat(earlier.Outputs, p.Run.Outputs) {
		uris = append(uris, d.URI)
	}
	names, err := metastore.ExternalTables(tx, p.Herd, uris)
	if err != nil {
		return err
	}
	return metastore.RecordEvent(tx, p.Herd, names, metastore.Event{Time: now, From: p.From, To: p.To})
}

func (p *postPayload) read(e *event, now time.Time) error {
	eventTime, err := e.time(now)
	if err != nil {
		return err
	}
	if e.Job == nil {
		p.Reports = []catalog.Report{p.report(e.Dataset, "a dataset event", eventTime, true)}
	} else {
		p.readJob(e, eventTime)
	}
	if !p.fits() {
		return payloadTooLarge()
	}
	return nil
}

// readJob converts the event's job and datasets. It stops as soon as the payload exceeds the size limit.
func (p *postPayload) readJob(e *event, eventTime time.Time) {
	run := &governance.JobRun{Herd: p.Herd, Job: e.Job.Namespace + "/" + e.Job.Name, Tool: e.Job.Facets.JobType.Integration, Time: eventTime}
	p.Run = run
	if e.Run != nil {
		run.ID, run.State, run.Tool = e.Run.RunID, jobStates[e.EventType], cmp.Or(run.Tool, e.Run.Facets.Engine.Name)
		from, fromErr := time.Parse(time.RFC3339, string(e.Run.Facets.NominalTime.NominalStartTime))
		to, toErr := time.Parse(time.RFC3339, string(e.Run.Facets.NominalTime.NominalEndTime))
		if fromErr == nil && toErr == nil && from.Before(to) { // A run by hand in Airflow has an empty interval.
			p.From, p.To = from, to
		}
	}
	p.addSize(run.Tool)
	for _, in := range withOtherNames(e.Inputs) {
		run.Inputs = append(run.Inputs, p.addDataset(&in, false))
		if !p.fits() {
			return
		}
	}
	aliases := p.inputAliases(e.Inputs)
	for _, out := range withOtherNames(slices.DeleteFunc(e.Outputs, e.writesNothing)) {
		d := p.addDataset(&out, true)
		p.addColumnLineage(&d, &out.Facets, aliases)
		run.Outputs = append(run.Outputs, d)
		if !p.fits() {
			return
		}
	}
}

// writesNothing reports whether the job lists an output that it does not really write. Spark lists the tables that
// it drops as outputs. For each test, dbt lists the table for the test's failing rows, even if dbt does not store
// those rows.
func (e *event) writesNothing(out eventDataset) bool {
	return out.Facets.LifecycleStateChange.LifecycleStateChange == "DROP" ||
		e.Job.Facets.JobType.JobType == "TEST" && strings.Contains(out.Name, "dbt_test__audit.")
}

// addDataset adds one of the run's datasets to the payload.
func (p *postPayload) addDataset(d *eventDataset, written bool) governance.JobDataset {
	r := p.report(d, governance.KindJob+" "+p.Run.Job, p.Run.Time, written)
	if written && strings.EqualFold(p.Run.Tool, "dbt") && slices.ContainsFunc(r.Fields, func(f plan.Field) bool { return f.Type == "" }) {
		// Without its catalog.json, dbt lists only the documented columns. Treat them like a reader's columns, which
		// may also be incomplete.
		metadataOnly, partialColumns := r, r
		metadataOnly.Fields, partialColumns.Written = nil, false
		p.Reports = append(p.Reports, metadataOnly, partialColumns)
	} else {
		p.Reports = append(p.Reports, r)
	}
	out := governance.JobDataset{URI: r.URI, Time: r.Time}
	for _, f := range r.Fields {
		out.Columns = append(out.Columns, f.Name)
	}
	var assertions []dataset.Assertion
	seen := map[dataset.Assertion]bool{} // dbt sends the same assertions in two facet groups
	for _, f := range []*facets{&d.InputFacets, &d.OutputFacets, &d.Facets} {
		if !d.isAlias {
			out.Rows = cmp.Or(out.Rows, f.InputStatistics.RowCount, f.OutputStatistics.RowCount, f.DataQualityMetrics.RowCount)
		}
		for _, a := range f.DataQualityAssertions.Assertions {
			x := dataset.Assertion{
				Rule: cmp.Or(a.Name, a.Assertion), Metric: a.Assertion, Column: a.Column, Passed: a.Success, Blocking: !strings.HasPrefix(strings.ToLower(a.Severity), "warn"),
				Expected: string(a.Expected), Actual: string(a.Actual),
			}
			if !seen[x] && p.addSize(x.Rule, x.Metric, x.Column, x.Expected, x.Actual) {
				seen[x], assertions = true, append(assertions, x)
			}
		}
	}
	if len(assertions) > 0 {
		p.Checks = append(p.Checks, checkResults{r.URI, assertions})
	}
	return out
}

func (p *postPayload) report(d *eventDataset, reporter string, eventTime time.Time, written bool) catalog.Report {
	r := catalog.Report{Herd: p.Herd, URI: p.uri(d.qualifiedName), Time: eventTime, Reporter: reporter, Written: written, Fields: flatten(nil, "", d.Facets.Schema.Fields)}
	r.About.Description = d.Facets.Documentation.Description
	if owners := d.Facets.Ownership.Owners; len(owners) > 0 {
		r.About.Owner = owners[0].Name
	}
	columns := make(map[string]int, len(r.Fields))
	for i, f := range slices.Backward(r.Fields) {
		columns[f.Name] = i
	}
	for _, t := range d.Facets.Tags.Tags {
		tag := t.Key
		if t.Value != "" && t.Value != "true" {
			tag += "=" + string(t.Value)
		}
		i, isColumn := columns[t.Field]
		switch {
		case t.Field == "":
			r.About.Tags = append(r.About.Tags, tag)
		case isColumn && strings.EqualFold(t.Key, "pii") && t.Value != "false":
			r.Fields[i].PII = cmp.Or(strings.TrimPrefix(tag[len(t.Key):], "="), "personal")
		default:
			mapsx.Set(&r.About.Columns, t.Field, plan.Documentation{Tags: append(r.About.Columns[t.Field].Tags, tag)})
		}
	}
	p.addReportSize(&r)
	return r
}

// flatten converts nested fields to columns with dotted names such as address.city. OpenLineage does not specify
// nullability, so all columns are nullable.
func flatten(out []plan.Field, prefix string, fields []schemaField) []plan.Field {
	for _, f := range fields {
		if f.Name == "" || len(prefix)+len(f.Name) > dataset.MaxURI {
			continue
		}
		out = append(out, plan.Field{Name: prefix + f.Name, Type: f.Type, Doc: f.Description, Nullable: true})
		if len(f.Fields) > 0 {
			out = flatten(out, prefix+f.Name+".", f.Fields)
		}
	}
	return out
}

func (p *postPayload) addColumnLineage(d *governance.JobDataset, f *facets, aliases map[string][]string) {
	appendColumns := func(list []governance.JobColumn, in inputField) []governance.JobColumn {
		uris, ok := aliases[p.uri(in.qualifiedName)]
		if !ok {
			uris = []string{p.uri(in.qualifiedName)}
		}
		for _, uri := range uris {
			if p.addSize(uri, in.Field) {
				list = append(list, governance.JobColumn{URI: uri, Name: in.Field})
			}
		}
		return list
	}
	used := map[[3]string]bool{} // Spark repeats the indirect inputs for every output column
	addIndirect := func(in inputField) {
		if key := [3]string{in.Namespace, in.Name, in.Field}; !used[key] && p.fits() {
			used[key], d.Using = true, appendColumns(d.Using, in)
		}
	}
	for _, in := range f.ColumnLineage.Dataset {
		addIndirect(in)
	}
	d.From = map[string][]governance.JobColumn{}
	for name, origin := range f.ColumnLineage.Fields {
		if !p.addSize(name) {
			return
		}
		d.From[name] = []governance.JobColumn{}
		for _, in := range origin.InputFields {
			direct := func(t struct{ Type string }) bool { return t.Type != "INDIRECT" }
			if len(in.Transformations) == 0 || slices.ContainsFunc(in.Transformations, direct) {
				d.From[name] = appendColumns(d.From[name], in)
			} else {
				addIndirect(in)
			}
		}
	}
	slices.SortFunc(d.Using, func(a, b governance.JobColumn) int {
		return cmp.Or(cmp.Compare(a.URI, b.URI), cmp.Compare(a.Name, b.Name))
	})
	d.Using = slices.Compact(d.Using)
}
