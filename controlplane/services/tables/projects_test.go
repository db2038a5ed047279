package tables_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// project is a checkout. Changing a pipeline's number in edits gives it another bundle.
type project struct {
	*site
	name      string
	pipelines []pipeline
	edits     map[string]int
	paused    bool
	revision  int64
}

func (s *site) newProject(name string, pipelines ...pipeline) *project {
	return &project{site: s, name: name, pipelines: pipelines, edits: map[string]int{}}
}

func (p *project) request() *v1.ApplyProjectRequest {
	req := &v1.ApplyProjectRequest{Herd: herd, Name: p.name, Revision: p.revision, Settings: &v1.ProjectSettings{Paused: p.paused}}
	for _, x := range p.pipelines {
		compiled := x.Plan()
		compiled.Feature = fmt.Sprint("edit ", p.edits[x.Name])
		uploaded := p.Request(compiled)
		req.Pipelines = append(req.Pipelines, &v1.ProjectPipeline{Name: x.Name, BundleDigest: uploaded.BundleDigest, Inputs: uploaded.Inputs})
	}
	return req
}

func (p *project) apply() error {
	applied, err := p.schedules().ApplyProject(p.Context(), p.request())
	if err == nil {
		p.revision = applied.Revision
	}
	return err
}

func (p *project) mustApply() {
	p.T.Helper()
	if err := p.apply(); err != nil {
		p.T.Fatal(err)
	}
}

func (s *site) expectSchedules(want string) {
	s.T.Helper()
	resp, err := s.schedules().List(s.Context(), &v1.ListSchedulesRequest{Herd: herd})
	var got []string
	for _, x := range resp.GetSchedules() {
		got = append(got, fmt.Sprintf("%s/%s:%s:%s", x.Project, x.Name, strings.Join(x.On, "+"), x.State))
	}
	if got := strings.Join(got, " "); err != nil || got != want {
		s.T.Errorf("the schedules are %s, %v; want %s", got, err, want)
	}
}

func follower(name string, on ...string) pipeline {
	return pipeline{Name: name, Text: name, Reads: on, On: on, Writes: []string{name}}
}

func TestApplyChangesAllSchedulesOrNone(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	p := s.newProject("shop", follower("a", "raw"), follower("b", "a"), follower("by_hand"))
	p.mustApply()
	const applied = "shop/a:raw:active shop/b:a:active shop/by_hand::active"
	s.expectSchedules(applied)

	p.pipelines = []pipeline{follower("a", "c"), follower("b", "a"), follower("c", "b")}
	expectError(t, p.apply(), "start each other forever")
	s.expectSchedules(applied)

	p.pipelines = []pipeline{follower("a", "b"), follower("b", "raw")} // Either change alone would make a cycle or break a reader.
	p.mustApply()
	s.expectSchedules("shop/a:b:active shop/b:raw:active")
	s.replace("raw", "x")
	s.Eventually("table a", func() error {
		return inprocess.ErrOf(s.tables().Get(s.Context(), &v1.GetTableRequest{Herd: herd, Name: "a"}))
	})

	p.pipelines = nil
	p.mustApply()
	s.expectSchedules("")
	s.expect("a", 0, "abx")
}

func TestOneOfTwoConcurrentAppliesIsRefused(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	requests := []*v1.ApplyProjectRequest{s.newProject("shop", follower("a", "raw")).request(), s.newProject("shop", follower("b", "raw")).request()}
	failures, client := make([]error, 2), s.schedules()
	var wg sync.WaitGroup
	for i, req := range requests {
		req.RequestId = fmt.Sprint("request ", i)
		wg.Go(func() { _, failures[i] = client.ApplyProject(s.Context(), req) })
	}
	wg.Wait()
	winner := 0
	if failures[0] != nil {
		winner = 1
	}
	expectError(t, failures[1-winner], "is at revision 1, not 0")
	s.expectSchedules("shop/" + requests[winner].Pipelines[0].Name + ":raw:active")
	if repeated, err := client.ApplyProject(s.Context(), requests[winner]); err != nil || repeated.Revision != 1 {
		t.Errorf("a retry returned %v, %v", repeated, err)
	}
}

func TestApplyAdoptsAScheduleWithItsPartitions(t *testing.T) {
	w := newWarehouse(inprocess.OneNode(t))
	raw := w.add("raw", plan.ByDay, "")
	w.mustSchedule(raw)
	w.backfill("raw", 0, 1, 2)
	w.awaitStates("raw", "succeeded succeeded")

	renamed := raw
	renamed.Name = "load"
	p := w.newProject("shop", renamed)
	expectError(t, p.apply(), `schedule raw also writes table raw`)
	p.pipelines[0] = raw
	p.mustApply()
	w.expectSchedules("shop/raw::active")
	w.awaitStates("raw", "succeeded succeeded")
	if s, err := w.schedules().Get(w.Context(), &v1.GetScheduleRequest{Herd: herd, Name: "raw"}); err != nil || s.PartitionsSucceeded != 2 || s.LatestPartition != day(1) {
		t.Errorf("the schedule is %v, %v", s, err)
	}

	expectError(t, w.schedule(raw), "belongs to project shop")
	expectError(t, w.newProject("other", raw).apply(), "project shop has a pipeline with this name")
	p.pipelines[0] = renamed
	expectError(t, p.apply(), "breaking change in raw")
	p.pipelines[0] = raw
	p.pipelines[0].Partitioned = &plan.Partitioning{By: plan.ByWeek, Since: firstDay}
	expectError(t, p.apply(), "table raw is partitioned by day on column a, but would be partitioned by week")
	w.awaitStates("raw", "succeeded succeeded")
}

func TestPauseByHandOutlivesAnApply(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	p := s.newProject("shop", follower("a", "raw"), follower("b", "raw"))
	p.mustApply()
	if _, err := s.schedules().Pause(s.Context(), &v1.PauseScheduleRequest{Herd: herd, Name: "a"}); err != nil {
		t.Fatal(err)
	}
	p.edits["a"]++
	p.mustApply()
	s.expectSchedules("shop/a:raw:paused shop/b:raw:active")
	p.paused = true
	p.mustApply()
	s.expectSchedules("shop/a:raw:paused shop/b:raw:paused")
	p.paused = false
	p.mustApply()
	s.expectSchedules("shop/a:raw:active shop/b:raw:active")
}

func TestRemovalThatWouldRepeatWorkIsBreaking(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	export := pipeline{Name: "export", Partitioned: &plan.Partitioning{By: plan.ByDay, Since: firstDay}} // It writes no table.
	log := follower("log", "raw")
	log.Appends = true
	p := s.newProject("shop", export, log, follower("copy", "raw"))
	p.mustApply()
	for i := range p.pipelines {
		p.pipelines[i].Name += "2"
	}
	expectError(t, p.apply(), "breaking change in export, log")
	p.pipelines = nil
	expectError(t, p.apply(), "breaking change in export, log")
}

func TestApplyAcceptsAReaderOfANewColumn(t *testing.T) {
	s := newSite(inprocess.OneNode(t))
	s.replace("a", "x")
	writer, reader := follower("a", "raw"), follower("b", "a")
	writer.Column = plan.Field{Name: "new", Type: "string"}
	p := s.newProject("shop", writer, reader)
	req := p.request()
	compiled := reader.Plan()
	compiled.Find("from-a").TableColumns = []plan.TableColumn{{Name: "new", Type: "string"}}
	req.Pipelines[1].BundleDigest, req.AllowBreaking = s.Request(compiled).BundleDigest, true
	applied, err := s.schedules().ApplyProject(s.Context(), req)
	if want := "b: table a still has its old columns"; !strings.Contains(fmt.Sprint(applied.GetWarnings()), want) {
		t.Errorf("got %v, %v; want the warning %q", applied, err, want)
	}
}

func TestPlanFindsChangedPartitionsAndMarks(t *testing.T) {
	w := newWarehouse(inprocess.OneNode(t))
	p := w.newProject("shop", w.add("raw", plan.ByDay, ""))
	p.mustApply()
	w.backfill("raw", 0, 0, 1)
	w.awaitRebuild(1)
	expect := func(want, partitioning, layout, mark string) {
		t.Helper()
		planned, err := w.schedules().PlanProject(w.Context(), &v1.PlanProjectRequest{Herd: herd, Name: "shop", Pipelines: []*v1.ProjectPipeline{{
			Name: "raw", BundleDigest: inprocess.BlobDigest("edited"), Partitioning: partitioning,
			Writes: []*v1.ProjectTable{{Name: "raw", Columns: map[string]string{"a": "string"}, Pii: map[string]string{"a": mark}, Layout: layout}},
		}}})
		if err != nil {
			t.Fatal(err)
		}
		if c := planned.Changes[0]; !strings.HasPrefix(fmt.Sprint(c.Breaking, c.Details, c.Conflict), want) {
			t.Errorf("the change is %v, want %s", c, want)
		}
	}
	const daily = "partitioned by day on column a"
	expect("false []schedule raw is partitioned by day, which cannot change", "by day in Asia/Tokyo", daily, "")
	expect("false []table raw is "+daily+", but would be partitioned by day on column b", "by day", "partitioned by day on column b", "")
	expect("false [marks column raw.a as PII (email)]", "by day", daily, "email")
	p.pipelines[0].Column = email
	p.mustApply()
	expect("true [no longer marks column raw.a as PII]", "by day", daily, "")
}

func TestPartitionOfANewTableIsMissing(t *testing.T) {
	w := newWarehouse(inprocess.OneNode(t))
	p := w.newProject("shop", w.add("raw", plan.ByDay, ""))
	p.mustApply()
	w.run(pipeline{Column: email}) // The catalog now marks the file that raw reads, so its run gets another bundle.
	w.backfill("raw", 0, 0, 1)
	w.awaitRebuild(1)
	expect := func(want string) {
		t.Helper()
		resp, err := w.schedules().ListPartitions(w.Context(), &v1.ListSchedulePartitionsRequest{Herd: herd, Name: "raw"})
		if err != nil || !strings.HasPrefix(fmt.Sprint(resp.Partitions[0].Outdated, " ", resp.Partitions[0].Reason), want) {
			t.Errorf("the partitions are %v, %v; want %s", resp, err, want)
		}
	}
	w.must(w.tables().Drop(w.Context(), &v1.DropTableRequest{Herd: herd, Name: "raw"}))
	expect("false table raw has been dropped")
	p.pipelines[0].Writes = []string{"renamed"}
	p.mustApply()
	expect("true table renamed lacks the partition, which has run with an earlier version")
}
