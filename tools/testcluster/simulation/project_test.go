package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testcluster/tablemodel"
)

// project is a checkout, and what its users know about its tables. One user changes it at a time.
type project struct {
	*workload
	pipelines []tablemodel.Pipeline // each writes the table of its name, and reads only those of earlier ones
	revision  int64
	// loadedUntil is the last scheduled time.
	loadedUntil time.Time
	// causes counts the backfills and the scheduled times that have asked for a run, since the last check.
	causes  map[tablePartition]int
	checked map[string]int32 // the version of each table at that check
}

type tablePartition struct{ table, name string }

func (w *workload) newProject(pipelines ...tablemodel.Pipeline) *project {
	return &project{workload: w, pipelines: pipelines, causes: map[tablePartition]int{}, checked: map[string]int32{}}
}

func (p *project) schedules() v1.ScheduleServiceClient { return v1.NewScheduleServiceClient(p.api) }

func (p *project) bundleOf(ctx context.Context, x tablemodel.Pipeline) (string, error) {
	return untilAnswered(ctx, func() (string, error) { return inprocess.Upload(ctx, p.api, herd, inprocess.BundleOf(p.t, x.Plan())) })
}

func (p *project) apply(ctx context.Context) error {
	req := &v1.ApplyProjectRequest{RequestId: apiclient.NewRequestID(), Herd: herd, Name: "shop", Revision: p.revision, Settings: &v1.ProjectSettings{}}
	for _, x := range p.pipelines {
		digest, err := p.bundleOf(ctx, x)
		if err != nil {
			return err
		}
		req.Pipelines = append(req.Pipelines, &v1.ProjectPipeline{Name: x.Name, BundleDigest: digest, Inputs: []*v1.RunInput{p.input}})
	}
	applied, err := call(ctx, p.schedules().ApplyProject, req)
	p.revision = applied.GetRevision()
	p.event("the project is at revision %d", p.revision)
	return err
}

// runByHand is `runink run`, for a pipeline without partitions.
func (p *project) runByHand(ctx context.Context, x tablemodel.Pipeline) (string, error) {
	digest, err := p.bundleOf(ctx, x)
	if err != nil {
		return "", err
	}
	p.causes[tablePartition{x.Name, ""}]++
	run, err := call(ctx, v1.NewRunServiceClient(p.api).Submit, &v1.SubmitRunRequest{Herd: herd, BundleDigest: digest, Inputs: []*v1.RunInput{p.input}})
	return run.GetId(), err
}

func (p *project) backfill(ctx context.Context, name string, partitions []plan.Period, parallel int) error {
	from, to := partitions[0].Name, partitions[len(partitions)-1].Name
	p.event("backfill %s from %s to %s", name, from, to)
	for _, period := range partitions {
		p.causes[tablePartition{name, period.Name}]++
	}
	_, err := call(ctx, p.schedules().Backfill, &v1.BackfillRequest{Herd: herd, Name: name, From: from, To: to, Parallel: int32(parallel)})
	return err
}

// endedBy returns the partitions of a pipeline that have ended by a time.
func (p *project) endedBy(x tablemodel.Pipeline, t time.Time) []plan.Period {
	calendar, err := x.Partitioned.Calendar()
	p.must(err)
	return slices.Collect(calendar.Overlapping(calendar.First.Start, calendar.At(t).Start))
}

// rowsOf downloads the files of a table's latest version. It returns "" if there is no such table.
func (p *project) rowsOf(ctx context.Context, table string) (string, error) {
	queries := v1.NewQueryServiceClient(p.api)
	resolved, err := queries.Resolve(ctx, &v1.ResolveQueryRequest{Herd: herd, Tables: []*v1.TableReference{{Candidates: []string{table}}}})
	if err != nil || len(resolved.Tables) == 0 {
		return "", err
	}
	chunks, err := receiveAll(queries.Read(ctx, &v1.ReadQueryFilesRequest{Herd: herd, Query: resolved.Query, Table: table, Files: resolved.Tables[0].Files}))
	var rows strings.Builder
	for _, chunk := range chunks {
		rows.Write(chunk.Data)
	}
	return tablemodel.WithoutNotes(rows.String()), err
}

// awaitIdle waits until nothing has run or been due for a few seconds.
func (p *project) awaitIdle() {
	quiet := 0
	p.await("the schedules to be idle", func(ctx context.Context) (err error) {
		active, err := v1.NewRunServiceClient(p.api).List(ctx, &v1.ListRunsRequest{Herd: herd, WithoutJobs: true, Limit: 20})
		if i := slices.IndexFunc(active.GetRuns(), func(r *v1.Run) bool { return !hasEnded(r) }); i >= 0 {
			err = fmt.Errorf("run %s is %s: %s", active.Runs[i].Id, active.Runs[i].State, active.Runs[i].Reason)
		}
		for i := 0; i < len(p.pipelines) && err == nil; i++ {
			err = tablemodel.CheckIdle(ctx, p.schedules(), herd, p.pipelines[i])
		}
		if quiet++; err != nil {
			quiet = 0
		} else if quiet < 7 { // A schedule tries again five seconds after an error.
			err = fmt.Errorf("they have been idle for only %d s", quiet)
		}
		return err
	})
}

// checkRebuild checks that every table equals a rebuild from scratch, so that no partition was skipped or is out of date.
func (p *project) checkRebuild() {
	want, err := p.world.Rebuild(p.pipelines, func(_ tablemodel.Pipeline, period plan.Period) bool { return !period.End.After(p.loadedUntil) })
	p.must(err)
	for _, x := range p.pipelines {
		got, err := untilAnswered(p.t.Context(), func() (string, error) { return p.rowsOf(p.t.Context(), x.Name) })
		if p.must(err); got != want[x.Name] {
			p.violation("table %s has\n%sbut a rebuild has\n%s", x.Name, got, want[x.Name])
		}
	}
}

// checkCommits checks that each commit since the last check has a cause of its own: new input rows, a backfill or a scheduled time.
func (p *project) checkCommits() (commits int) {
	tables, err := call(p.t.Context(), v1.NewTableServiceClient(p.api).List, &v1.ListTablesRequest{Herd: herd})
	p.must(err)
	for _, t := range tables.Tables {
		history, err := call(p.t.Context(), v1.NewTableServiceClient(p.api).History, &v1.TableHistoryRequest{Herd: herd, Name: t.Name})
		p.must(err)
		isLoader := slices.ContainsFunc(p.pipelines, func(x tablemodel.Pipeline) bool { return x.Name == t.Name && len(x.Reads) == 0 })
		lastInputs, hasCommitted := map[string]any{}, map[string]bool{}
		for _, v := range slices.Backward(history.Versions) {
			inputs, _ := p.world.inputs.Load(v.Run)
			if key := (tablePartition{t.Name, v.Partition}); v.Version > p.checked[t.Name] {
				if commits++; isLoader || inputs == lastInputs[v.Partition] {
					p.causes[key]--
				}
				if p.causes[key] < 0 || hasCommitted[v.Run] {
					p.violation("version %d of table %s repeats partition %q without a cause, in run %s", v.Version, t.Name, v.Partition, v.Run)
				}
			}
			lastInputs[v.Partition], hasCommitted[v.Run] = inputs, true
		}
		p.checked[t.Name] = t.Version
	}
	clear(p.causes)
	return commits
}
