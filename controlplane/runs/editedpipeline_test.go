package runs

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/runstest"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// incrementalLoad is one run of a pipeline that copies new rows. Its parameters are from, to, region and backfill.
type incrementalLoad struct {
	source, table, cursor, where, target string
	from, to, region                     string
	backfill                             bool // the scheduled time is before that of the earlier runs
	inQuery                              bool // the database compares the parameters
}

func (l incrementalLoad) plan(named, sourceParam bool) *plan.Plan {
	from := l.from
	if sourceParam {
		from = "${from}"
	}
	options, where := map[string]string{"growing": l.cursor}, "region == $region && at <= $scheduled && "+l.where
	if l.inQuery {
		options["query"], where = "SELECT * FROM orders WHERE region = ${region} AND at <= ${scheduled}", l.where
	}
	return &plan.Plan{Named: named, Blocks: []plan.Block{
		{Name: l.source, Kind: plan.KindSource, URI: "postgres://h/" + from, Connector: &plan.ConnectorInfo{
			Namespace: "postgres://h", Name: from + "." + l.table, Resume: true, Options: options,
		}},
		{Name: "filter", Kind: plan.KindStep, Step: &plan.Step{Kind: plan.StepFilter, Where: where}},
		{Name: "out", Kind: plan.KindSink, URI: "postgres://h/${to}_${scheduled}", Connector: &plan.ConnectorInfo{Namespace: "postgres://h", Name: "${to}_${scheduled}." + l.target}},
	}}
}

// A pipeline runs, runs with up to two edits, and runs as at first. A run that skips or repeats rows must say so, no
// run gets the position of another table, and a run that continues its own work is silent.
func TestEditsOfAnIncrementalLoad(t *testing.T) {
	m := runstest.New(t)
	if err := m.Barn.RaiseStateVersion(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	m.Must(t, lifecycle.CmdNodeSession, lifecycle.NodeHello{Node: "a", Boot: "b", Capacity: runstest.Capacity})
	m.Must(t, lifecycle.CmdNodeHealth, lifecycle.NodeCondition{Node: "a", Boot: "b", Healthy: true})
	listing := fmt.Sprintf("sha256:%064d", 10)
	m.Must(t, artifacts.CmdRegister, map[string]any{"digest": listing, "size": 1, "herd": "h"})
	view := func() barn.View {
		v, err := m.Barn.View(t.Context(), barn.Stale)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	// finish commits a run, and returns the run that it resumed from.
	finish := func(s model.Spec) string {
		parts := []model.Part{{Block: s.Slices[0].List, Slice: "list", Digest: listing, Bytes: 1}}
		m.Must(t, lifecycle.CmdSubmit, lifecycle.Submission{Spec: s})
		m.Must(t, lifecycle.CmdPlace, lifecycle.Placement{Groups: []lifecycle.PlacedGroup{{Run: s.ID, Epoch: 1, Assign: []scheduler.Assignment{{Slice: "list", Node: "a"}}}}})
		m.Must(t, lifecycle.CmdStatus, lifecycle.StatusReport{Node: "a", Boot: "b", Slices: []lifecycle.SliceReport{{
			Run: s.ID, Slice: "list", Epoch: 1, Phase: model.SliceExited, Exit: &model.Exit{Reason: model.ExitSuccess}, Parts: parts,
		}}})
		_, st, err := model.ReadRun(view(), "test", s.ID)
		if err != nil {
			t.Fatal(err)
		}
		m.Must(t, lifecycle.CmdCommit, lifecycle.Manifest{Run: s.ID, Epochs: []uint64{1}, Parts: parts})
		return st.StartPositions[parts[0].Block].Run
	}
	pipelines := 0
	check := func(named, sourceParam, fromOldRelease bool, loads ...incrementalLoad) {
		pipelines++
		done := map[string]incrementalLoad{}
		for n, l := range loads {
			s := model.Spec{
				ID: fmt.Sprint("r", pipelines, "x", n), Name: fmt.Sprint("p", pipelines), Herd: "h", BundleDigest: runstest.Bundle, Regions: 1,
				Slices: []model.SliceSpec{{Name: "list", List: l.source, Resume: true}},
				Params: map[string]string{"from": l.from, "to": l.to, "region": l.region, plan.Scheduled: fmt.Sprintf("2025-03-1%dT00:00:00Z", n)},
			}
			if l.backfill {
				s.Params[plan.Scheduled] = "2025-03-01T00:00:00Z"
			}
			var warnings []string
			var err error
			if n > 0 || !fromOldRelease {
				warnings, err = lifecycle.AdmitIdentity(view(), &s, l.plan(named, sourceParam))
			}
			fail := func(problem string) {
				t.Errorf("run %d of %v (@name %t, source parameter %t) %s: %q, %v", n, loads, named, sourceParam, problem, warnings, err)
			}
			if err != nil {
				hasSameRows := loads[0].table == loads[1].table && loads[0].region == loads[1].region
				if !strings.Contains(errs.HintOf(err), "@name") || hasSameRows && loads[0].target == loads[1].target && sourceParam {
					fail("is refused wrongly")
				}
				continue
			}
			said := strings.Join(warnings, "\n")
			switch earlier, resumed := done[finish(s)]; {
			case resumed && (earlier.from != l.from && !strings.HasPrefix(l.from, "copy_") || earlier.table != l.table):
				fail("has the position of another table")
			case resumed && earlier.region != l.region && !strings.HasPrefix(l.region, "copy_") && !fromOldRelease:
				fail("has the position of another region")
			case resumed && earlier != l && !strings.Contains(said, "--reread"):
				fail("skips rows without the next step")
			case (n == 0 || earlier == l && !fromOldRelease) && said != "":
				fail("has a false warning")
			case !resumed && n == 2:
				fail("has lost its position")
			case !resumed && n == 1 && l.from == loads[0].from && l.table == loads[0].table && !strings.Contains(said, "twice"):
				fail("repeats rows silently")
			}
			done[s.ID] = l
		}
	}
	first := incrementalLoad{"in", "orders", "id", "id > 5", "copy", "shop", "lake", "eu", false, false}
	var second incrementalLoad
	fields := []*string{new(string), &second.source, &second.table, &second.cursor, &second.where, &second.target, &second.from, &second.to, &second.region}
	for i, a := range fields {
		for _, b := range fields[:max(i, 1)] {
			second = first
			*a, *b = *a+"2", *b+"2"
			for variant := range 4 {
				check(variant&1 != 0, variant&2 != 0, false, first, second, first)
			}
		}
	}
	for _, values := range [][2]string{
		{"copy_2025-03-10", "copy_2025-03-11"},
		{"copy_2025_03", "copy_2025_04"},
		{"copy_20250310", "copy_20250311"},
		{"tenant_200101", "tenant_200102"},
		{"tenant_720250310", "tenant_720250311"},
		{"tenant_20251340", "tenant_20251341"},
	} {
		a, b := first, first
		a.region, b.region = values[0], values[1]
		check(false, true, false, a, b, a)
		a.inQuery, b.inQuery = true, true
		check(false, true, false, a, b, a, a)
		a, b = first, first
		a.from, b.from = values[0], values[1]
		check(false, true, false, a, b, a)
	}
	second = first
	second.backfill = true
	check(false, true, false, first, second)
	second = first
	second.from = "other"
	check(false, true, true, first, second, first, second, first)
}
