package ui

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/overview"
)

// runView is a run prepared for display.
type runView struct {
	*v1.Run
	Finished              bool
	Schedule              *v1.Schedule // nil if the herd has no pipeline of the run's name
	Permissions           permissions
	Explanation, NextStep string // why the run is waiting or has failed, and the suggested next step
	Blocks                []blockRow
	Graph                 *graph // nil if the pipeline's graph is unknown or too large
	Slices                []sliceRow
	PlacementReasons      []*v1.PlacementReason // the reasons why the run is not placed
	OmittedReasons        int                   // the number of reasons omitted from PlacementReasons
}

type blockRow struct {
	Name, Kind        string
	Operation         string   // what a step does, such as join
	SQL               string   // the text of a query
	Reads             []string // the names of the blocks that this block reads from
	In, Out, Rejected int64
	RejectReason      string // the most frequent reason for rejected rows

	BusyMicros, Memory, Spilled int64
}

type sliceRow struct {
	Name, Node, State string
	Region            int32
	Attempt           uint64
	Class             string // the CSS class that colours the state
	Message           string // what the slice is waiting for, or its exit message
}

func newRunView(run *v1.Run, perms permissions) runView {
	v := runView{Run: run, Permissions: perms, Finished: isFinished(run)}
	v.Permissions.Cancel = perms.Cancel && !v.Finished
	v.Explanation, v.NextStep = run.GetReason(), run.GetHint()
	blocks, counts := overview.CollapseQueries(run.GetBlocks(), run.GetCounts())
	for _, b := range blocks {
		row := newBlockRow(b.GetName(), counts[b.GetName()])
		row.SQL = b.GetSql()
		row.Kind, row.Operation, row.Reads = b.GetKind(), b.GetOperation(), b.GetReads()
		v.Blocks = append(v.Blocks, row)
	}
	v.Graph = graphOf(v.Blocks)
	if len(v.Blocks) == 0 {
		for name, count := range mapsx.Sorted(run.GetCounts()) {
			v.Blocks = append(v.Blocks, newBlockRow(name, count))
		}
	}
	for _, reg := range run.GetRegions() {
		for _, s := range reg.GetSlices() {
			v.Slices = append(v.Slices, newSliceRow(reg, s))
		}
	}
	return v
}

// ReasonTitle returns the heading shown above the run's reason.
func (v runView) ReasonTitle() string {
	switch v.GetState() {
	case "failed":
		return "Why it failed"
	case "cancelled":
		return "Why it was cancelled"
	}
	if v.GetState() == "pending" || len(v.PlacementReasons) > 0 {
		return "Why it is waiting"
	}
	return "Note" // for example, how the last attempt ended
}

func newBlockRow(name string, c *v1.BlockCount) blockRow {
	b := blockRow{Name: name, In: c.GetIn(), Out: c.GetOut(), RejectReason: c.GetWhy(), BusyMicros: c.GetBusyMicros(), Memory: c.GetMemory(), Spilled: c.GetSpilled()}
	for _, n := range c.GetRejected() {
		b.Rejected += n
	}
	if b.RejectReason != "" && c.GetWhyRows() < b.Rejected {
		b.RejectReason = fmt.Sprintf("%s (%s of them)", b.RejectReason, formatCount(c.GetWhyRows()))
	}
	return b
}

// newSliceRow summarizes in a word or two what a slice is doing or how it ended.
func newSliceRow(reg *v1.RunRegion, s *v1.RunSlice) sliceRow {
	st, exit := s.GetStatus(), s.GetStatus().GetExit()
	out := sliceRow{
		Name: s.GetName(), Node: s.GetNode(), Region: reg.GetId(), Attempt: overview.Attempt(reg),
		State: st.GetPhase(), Class: "running", Message: exit.GetMessage(),
	}
	switch {
	case out.State == "" || out.State == "pending":
		out.State, out.Class = reg.GetState(), "pending"
		if out.State == "done" {
			out.Class = "succeeded"
		}
	case overview.IsStoppedWorker(reg, s):
		out.State, out.Class, out.Message = "stopped", "succeeded", ""
	case out.State == "exited" && exit.GetReason() == "success":
		out.State, out.Class = "succeeded", "succeeded"
	case out.State == "exited":
		out.Class = "failed"
		switch exit.GetReason() {
		case "exit":
			out.State = fmt.Sprintf("exit status %d", exit.GetCode())
		case "signal":
			out.State = fmt.Sprintf("signal %d", exit.GetSignal())
		case "oom":
			out.State = "out of memory"
		default:
			out.State = strings.ReplaceAll(exit.GetReason(), "_", " ")
		}
	case st.GetDetail() != "":
		out.Message = st.GetDetail()
	}
	if members := s.GetMembers(); len(members) > 0 && out.Message == "" {
		out.Message = "also runs " + overview.ProcessMembers(members)
	}
	return out
}

// maxPlacementReasons limits the list of reasons, because a large cluster has several for each node.
const maxPlacementReasons = 50

func (v *runView) explain(explanation *v1.ExplainRunResponse) {
	v.PlacementReasons = explanation.GetReasons()
	if v.NextStep == "" {
		v.NextStep = placementAdvice(v.GetHerd(), v.PlacementReasons)
	}
	if v.Explanation == "" {
		v.Explanation = explanation.GetSummary()
	}
	if n := len(v.PlacementReasons) - maxPlacementReasons; n > 0 {
		v.PlacementReasons, v.OmittedReasons = v.PlacementReasons[:maxPlacementReasons], n
	}
}

// rate returns a block's mean throughput since the run started, in rows per second.
func (v *runView) rate(b blockRow) string {
	end := time.Now()
	if v.GetEnded() != nil {
		end = v.GetEnded().AsTime()
	}
	seconds := end.Sub(v.GetStarted().AsTime()).Seconds()
	if v.GetStarted() == nil || seconds <= 0 {
		return ""
	}
	return formatCount(int64(math.Round(float64(max(b.In, b.Out)) / seconds)))
}

func isFinished(run *v1.Run) bool {
	return slices.Contains([]string{"succeeded", "failed", "cancelled"}, run.GetState())
}
