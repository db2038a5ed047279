package ui

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// runView is a run as a page shows it.
type runView struct {
	*v1.Run
	Over        bool
	May         rights
	Why, Next   string // it waits or failed, and the next step
	Blocks      []blockRow
	Graph       *graph // nil: the pipeline's graph is not known, or too large
	Slices      []sliceRow
	Missing     []*v1.PlacementReason // why it is not placed
	MoreMissing int                   // that are not listed
}

type blockRow struct {
	Name, Kind        string
	Reads             []string // names of the blocks that its rows come from
	In, Out, Rejected int64
	Why               string // most were rejected

	BusyMicros, Memory, Spilled int64
}

type sliceRow struct {
	Name, Node, State string
	Region            int32
	Attempt           uint64
	Class             string // of the state's colour
	Message           string // what it waits for, or its last word
}

func newRunView(run *v1.Run, may rights) runView {
	v := runView{Run: run, May: may, Over: isOver(run)}
	v.May.Cancel = may.Cancel && !v.Over
	v.Why, v.Next = run.GetReason(), run.GetHint()
	for _, b := range run.GetBlocks() {
		row := blockOf(b.GetName(), run.GetCounts()[b.GetName()])
		row.Kind, row.Reads = b.GetKind(), b.GetReads()
		v.Blocks = append(v.Blocks, row)
	}
	if v.Graph = graphOf(v.Blocks); len(v.Blocks) == 0 {
		for _, name := range slices.Sorted(maps.Keys(run.GetCounts())) {
			v.Blocks = append(v.Blocks, blockOf(name, run.GetCounts()[name]))
		}
	}
	for _, reg := range run.GetRegions() {
		for _, s := range reg.GetSlices() {
			v.Slices = append(v.Slices, sliceOf(reg, s))
		}
	}
	return v
}

// WhyTitle stands above Why.
func (v runView) WhyTitle() string {
	switch v.GetState() {
	case "failed":
		return "Why it failed"
	case "cancelled":
		return "Why it was cancelled"
	}
	if v.GetState() == "pending" || len(v.Missing) > 0 {
		return "Why it waits"
	}
	return "Note" // such as how the last attempt ended
}

func blockOf(name string, c *v1.BlockCount) blockRow {
	b := blockRow{Name: name, In: c.GetIn(), Out: c.GetOut(), Why: c.GetWhy(), BusyMicros: c.GetBusyMicros(), Memory: c.GetMemory(), Spilled: c.GetSpilled()}
	for _, n := range c.GetRejected() {
		b.Rejected += n
	}
	if b.Why != "" && c.GetWhyRows() < b.Rejected {
		b.Why = fmt.Sprintf("%s (%s of them)", b.Why, count(c.GetWhyRows()))
	}
	return b
}

// sliceOf says in a word or two what a slice does, or how it ended.
func sliceOf(reg *v1.RunRegion, s *v1.RunSlice) sliceRow {
	st, end := s.GetStatus(), s.GetStatus().GetExit()
	out := sliceRow{
		Name: s.GetName(), Node: s.GetNode(), Region: reg.GetId(), Attempt: reg.GetEpoch(),
		State: st.GetPhase(), Class: "running", Message: end.GetMessage(),
	}
	switch {
	case out.State == "" || out.State == "pending":
		out.State, out.Class = reg.GetState(), "pending"
		if out.State == "done" {
			out.Class = "succeeded"
		}
	case out.State == "exited" && end.GetReason() == "success":
		out.State, out.Class = "succeeded", "succeeded"
	case out.State == "exited":
		out.Class = "failed"
		switch end.GetReason() {
		case "exit":
			out.State = fmt.Sprintf("exit status %d", end.GetCode())
		case "signal":
			out.State = fmt.Sprintf("signal %d", end.GetSignal())
		case "oom":
			out.State = "out of memory"
		default:
			out.State = strings.ReplaceAll(end.GetReason(), "_", " ")
		}
	case st.GetDetail() != "":
		out.Message = st.GetDetail()
	}
	return out
}

// mostMissing bounds the list of reasons: a large cluster has some for each node.
const mostMissing = 50

func (v *runView) explain(why *v1.ExplainRunResponse) {
	v.Missing = why.GetReasons()
	if v.Next == "" {
		v.Next = advice(v.GetHerd(), v.Missing)
	}
	if v.Why == "" {
		v.Why = why.GetSummary()
	}
	if n := len(v.Missing) - mostMissing; n > 0 {
		v.Missing, v.MoreMissing = v.Missing[:mostMissing], n
	}
}

// rate is a block's mean throughput since the run started, in rows a second.
func (v *runView) rate(b blockRow) string {
	end := time.Now()
	if v.GetEnded() != nil {
		end = v.GetEnded().AsTime()
	}
	seconds := end.Sub(v.GetStarted().AsTime()).Seconds()
	if v.GetStarted() == nil || seconds <= 0 {
		return ""
	}
	return count(int64(math.Round(float64(max(b.In, b.Out)) / seconds)))
}

func isOver(run *v1.Run) bool {
	return slices.Contains([]string{"succeeded", "failed", "cancelled"}, run.GetState())
}
