package tables_test

import (
	"fmt"
	"slices"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

const oneColumn = `{"fields":[{"name":"a","type":"string"}]}`

func (s *site) define(name string, d *v1.TableDefinition) error {
	return inprocess.ErrOf(s.tables().Put(s.Context(), &v1.PutTableRequest{Herd: herd, Name: name, Definition: d, Schema: []byte(oneColumn)}))
}

func TestViews(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.replace("t", "a\n")
	s.must(nil, s.define("inner", &v1.TableDefinition{Query: "FROM t", Reads: []string{"t"}}))
	s.must(nil, s.define("outer", &v1.TableDefinition{Query: "FROM inner", Reads: []string{"inner", "outer"}}))
	resolved, err := v1.NewQueryServiceClient(s.Operator()).Resolve(s.Context(), &v1.ResolveQueryRequest{Herd: herd, Tables: []*v1.TableReference{{Candidates: []string{"outer"}}}})
	if err != nil || len(resolved.Tables) != 3 || len(resolved.Tables[2].Files) != 1 {
		t.Errorf("Resolve = %v, %v; want both views, and the file of t", resolved, err)
	}

	reader := pipeline{Reads: []string{"t"}}.Plan()
	reader.Definitions = map[string]string{"inner": (&table.Definition{Query: "FROM t"}).Digest()}
	s.WaitSucceeded(s.Submit(reader).Id)
	s.must(nil, s.define("inner", &v1.TableDefinition{Query: "FROM t LIMIT 1", Reads: []string{"t"}}))
	submit := func(p *plan.Plan) error { return inprocess.ErrOf(s.Runs().Submit(s.Context(), s.Request(p))) }
	expectError(t, submit(reader), "does not have the definition of inner")

	expectError(t, s.define("t", &v1.TableDefinition{Query: "SELECT 1"}), "its rows would be lost")
	expectError(t, s.define("u", &v1.TableDefinition{Query: "SELECT 1", Uri: "s3://a/b"}), "either a query or a URI")
	expectError(t, submit(pipeline{Writes: []string{"inner"}}.Plan()), "view inner stores no rows")
	expectError(t, submit(pipeline{Reads: []string{"inner"}}.Plan()), "view inner stores no rows")
	expectError(t, inprocess.ErrOf(s.tables().Restore(s.Context(), &v1.RestoreTableRequest{Herd: herd, Name: "inner", Version: 2})), "stores no rows")
	expectError(t, s.schedule(pipeline{Name: "x", On: []string{"inner"}}), "no run writes a view")
	s.mustSchedule(pipeline{Name: "x", On: []string{"later"}})
	expectError(t, s.define("later", &v1.TableDefinition{Query: "SELECT 1"}), "no run writes a view")

	s.must(s.tables().Drop(s.Context(), &v1.DropTableRequest{Herd: herd, Name: "inner"}))
	s.replace("inner", "b\n")
	s.expect("inner", 0, "b\n")
}

func TestOpenLineageEventStartsTheReadersOfAnExternalTable(t *testing.T) {
	w := newWarehouse(inprocess.OneNode(t))
	w.must(nil, w.define("events", &v1.TableDefinition{Uri: "s3://lake/events/", Dataset: "s3://lake/events/"}))
	runner := v1.NewTableServiceClient(w.DialAs(inprocess.Credential{Key: w.CreateKey(herd, "runner")}))
	redirect := &v1.PutTableRequest{Herd: herd, Name: "events", Definition: &v1.TableDefinition{Uri: "s3://other/"}, Schema: []byte(oneColumn)}
	expectError(t, inprocess.ErrOf(runner.Put(w.Context(), redirect)), "may not define an external table")
	for _, by := range []string{plan.ByDay, plan.ByWeek, ""} {
		p := w.add("by"+by, by, "", "events")
		p.Reads = nil
		w.mustSchedule(p)
	}
	post := func(kind, run, output, facets string) {
		event := fmt.Sprintf(`{"eventType": %q, "eventTime": "2026-03-20T00:00:00Z", "run": {"runId": %q, "facets": {%s}}, "job": {"namespace": "airflow", "name": "load"},
			"outputs": [%s]}`, kind, run, facets, output)
		w.must(v1.NewOpenLineageServiceClient(w.Operator()).Post(w.Context(), &v1.PostLineageRequest{Herd: herd, Event: []byte(event)}))
		w.awaitReasons(nil)
	}
	const output, twoDays = `{"namespace": "s3://lake", "name": "events/day=8"}`, `"nominalTime": {"nominalStartTime": "2026-03-08T00:00:00Z", "nominalEndTime": "2026-03-10T00:00:00+00:00"}`
	w.awaitReasons(nil)
	post("START", "1", output, twoDays)
	post("FAIL", "2", output, twoDays)
	post("COMPLETE", "3", `{"namespace": "s3://lake", "name": "other"}`, twoDays)
	w.awaitStates("byday", "")
	for range 2 {
		post("COMPLETE", "1", "", twoDays)
		w.awaitStates("byday", "succeeded succeeded")
		w.awaitStates("byweek", "succeeded succeeded")
	}
	w.awaitReasons(nil)
	w.expectVersions("byday=2 byweek=2 by=2")
	post("COMPLETE", "4", output, "")
	w.awaitStates("byday", "succeeded succeeded succeeded")
	if !slices.ContainsFunc(w.history("byday"), func(v *v1.TableVersion) bool { return v.Partition == day(6) }) {
		t.Errorf("the days are %v", w.history("byday"))
	}
}
