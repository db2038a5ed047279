package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/units"
)

func printRunOrSummary(w io.Writer, r *v1.Run, isBrief bool) {
	if !isBrief || r.State != "succeeded" {
		printRun(w, r)
		return
	}
	printRunState(w, r)
	if len(r.NotEnforced) > 0 {
		fmt.Fprintf(w, "  not enforced: %s\n", plural(len(r.NotEnforced), "guarantee"))
	}
	_, counts := overview.CollapseQueries(r.Blocks, r.Counts)
	counts = maps.Clone(counts)
	if maps.DeleteFunc(counts, func(_ string, c *v1.BlockCount) bool { return rejections(c) == 0 }); len(counts) > 0 {
		fmt.Fprintln(w)
		printCounts(w, counts)
	}
	printQuality(w, slicesx.Without(r.Quality, (*v1.QualityResult).GetPassed))
	if len(r.Outputs) > 0 {
		fmt.Fprintln(w)
		printOutputs(w, r)
	}
	fmt.Fprintf(w, "\nfor details: runink ps %s\n", r.Id)
}

func printRunState(w io.Writer, r *v1.Run) {
	fmt.Fprintf(w, "run %s (%s) in herd %s: %s", r.Id, r.Name, r.Herd, r.State)
	if d := runDuration(r); d != "" {
		fmt.Fprintf(w, ", %s", d)
	}
	fmt.Fprintln(w)
	if r.Reason != "" {
		fmt.Fprintf(w, "  %s\n", r.Reason)
	}
	if r.Hint != "" {
		fmt.Fprintf(w, "  hint: %s\n", r.Hint)
	}
}

// printRun prints one run, with the placement and progress of its slices.
func printRun(w io.Writer, r *v1.Run) {
	printRunState(w, r)
	if text := formatSchedulingOptions(r.Terms); text != "" {
		fmt.Fprintf(w, "  %s\n", text)
	}
	if r.Scaling != nil {
		row(w, "  "+overview.Scaling(r.Scaling))
	}
	if r.TraceId != "" {
		fmt.Fprintf(w, "  trace: %s\n", cmp.Or(r.TraceUrl, r.TraceId))
	}
	for _, guarantee := range r.NotEnforced {
		fmt.Fprintf(w, "  not enforced: %s\n", guarantee)
	}
	fmt.Fprintln(w)
	printSlices(w, r.Regions)
	printStream(w, r.Stream)
	printStages(w, r.Scaling)
	if len(r.Counts) > 0 {
		fmt.Fprintln(w)
		_, counts := overview.CollapseQueries(r.Blocks, r.Counts)
		printCounts(w, counts)
		printUsage(w, slices.Sorted(maps.Keys(counts)), counts)
	}
	printQuality(w, r.Quality)
	if len(r.Outputs) > 0 {
		fmt.Fprintln(w)
		printOutputs(w, r)
	}
}

// printSlices prints one line for each process of a run.
func printSlices(w io.Writer, regions []*v1.RunRegion) {
	rows, columns := [][]any{{"SLICE", "REGION", "EPOCH", "NODE", "STATE", "ADDRESS", "ALSO RUNS"}}, 6
	showsAttempts := slices.ContainsFunc(regions, func(r *v1.RunRegion) bool { return overview.Attempt(r) != r.Epoch })
	attempts := []any{"ATTEMPT"}
	for _, reg := range regions {
		for _, s := range reg.Slices {
			rows = append(rows, []any{s.Name, reg.Id, reg.Epoch, s.Node, sliceState(reg, s), s.Address, overview.ProcessMembers(s.Members)})
			attempts = append(attempts, overview.Attempt(reg))
			if len(s.Members) > 0 {
				columns = 7
			}
		}
	}
	for i, cells := range rows {
		cells = cells[:columns]
		if showsAttempts { // The epoch alone would look like a retry.
			cells = append(cells, attempts[i])
		}
		row(w, cells...)
	}
}

// printStages prints the stages of a run that is divided into tasks, and each slice's share of the work.
func printStages(w io.Writer, scaling *v1.RunScaling) {
	if len(scaling.GetStages()) > 0 {
		nextTable(w, "STAGE", "NAME", "TASKS", "RUNNING", "TIME", "SKEW", "SHUFFLED", "SPILLED", "RETRIES", "CHOICE")
	}
	for _, s := range scaling.GetStages() {
		row(w, s.Number, s.Name, fmt.Sprintf("%d/%d", s.Done, s.Tasks), s.Running, overview.StageTime(s), overview.Skew(s),
			units.Size(s.ShuffledBytes), units.Size(s.SpilledBytes), s.Retries, s.Choice)
	}
	if len(scaling.GetSlices()) > 0 {
		nextTable(w, "SLICE", "TASKS", "TIME", "SHARE")
	}
	for i, share := range overview.Shares(scaling.GetSlices()) {
		s := scaling.Slices[i]
		row(w, s.Slice, s.Tasks, overview.Busy(s.BusyMicros), fmt.Sprintf("%.0f%%", share))
	}
}

// printCounts prints each block's row counts and its most frequent rejection reason.
func printCounts(w io.Writer, counts map[string]*v1.BlockCount) {
	row(w, "BLOCK", "ROWS IN", "ROWS OUT", "REJECTED", "MOSTLY BECAUSE")
	for b, c := range mapsx.Sorted(counts) {
		reason := c.Why
		if n := rejections(c); reason != "" && c.WhyRows < n {
			reason += fmt.Sprintf(" (%d)", c.WhyRows)
		}
		row(w, b, c.In, c.Out, rejections(c), reason)
	}
}

// printUsage prints each block's time and memory usage, if they were measured.
func printUsage(w io.Writer, blocks []string, counts map[string]*v1.BlockCount) {
	blocks = slices.DeleteFunc(blocks, func(b string) bool { return counts[b].GetBusyMicros() == 0 })
	if len(blocks) == 0 {
		return
	}
	nextTable(w, "BLOCK", "ROWS", "TIME", "MEMORY", "SPILLED")
	for _, b := range blocks {
		c := counts[b]
		row(w, b, c.In, overview.Busy(c.BusyMicros), units.Size(c.Memory), units.Size(c.Spilled))
	}
}

// printQuality prints the results of quality rules, if there are any.
func printQuality(w io.Writer, results []*v1.QualityResult) {
	if len(results) == 0 {
		return
	}
	nextTable(w, "RULE", "BLOCK", "RESULT", "MEASURED", "MUST BE", "PLACE")
	for _, r := range results {
		verdict := "passed"
		if !r.Passed && r.Severity == quality.Block {
			verdict = "failed"
		} else if !r.Passed {
			verdict = "warning"
		}
		row(w, r.Name, r.Block, verdict, quality.FormatAmount(r.Value, r.Unit), quality.FormatExpected(r.Operator, r.Limits, r.Unit), r.Place)
	}
	for _, r := range results {
		if r.FirstRows != "" {
			row(w, "First rows that break "+r.Name+": "+r.FirstRows)
		}
	}
}

func printOutputs(w io.Writer, r *v1.Run) {
	row(w, "OUTPUT", "URI", "ROWS", "SIZE", "PARTS")
	for _, o := range r.Outputs {
		row(w, r.Id+"/"+o.Block, o.Uri, o.Rows, units.Size(o.Bytes), len(o.Parts))
	}
}

// sliceState briefly describes a slice's current phase or how it exited.
func sliceState(reg *v1.RunRegion, s *v1.RunSlice) string {
	st := s.Status
	switch {
	case st == nil || st.Phase == "":
		return reg.State
	case overview.IsStoppedWorker(reg, s):
		return "stopped"
	case st.Phase == "exited":
		e := st.GetExit()
		switch e.GetReason() {
		case "exit":
			return fmt.Sprintf("exit %d", e.GetCode())
		case "signal":
			return fmt.Sprintf("signal %d", e.GetSignal())
		}
		return strings.ReplaceAll(e.GetReason(), "_", " ")
	case st.Detail != "":
		return st.Phase + ": " + st.Detail
	}
	return st.Phase
}

// sliceRows returns the number of rows that a slice has processed and rejected. The processed count is the input of
// its busiest block, because a sum would count a row once for every block that it passed through.
func sliceRows(counts map[string]*v1.BlockCount) (rows, rejected int64) {
	for _, c := range counts {
		rows = max(rows, c.In)
		rejected += rejections(c)
	}
	return rows, rejected
}

func rejections(c *v1.BlockCount) (n int64) {
	for _, k := range c.GetRejected() {
		n += k
	}
	return n
}

// printRejected prints rejected row counts by block and kind.
func printRejected(w io.Writer, r *v1.Run) {
	row(w, "BLOCK", "KIND", "ROWS")
	_, counts := overview.CollapseQueries(r.Blocks, r.Counts)
	for b, count := range mapsx.Sorted(counts) {
		rej := count.Rejected
		for k, rows := range mapsx.Sorted(rej) {
			if rows > 0 {
				row(w, b, k, rows)
			}
		}
	}
}

// runDuration formats how long a run took or has been running.
func runDuration(r *v1.Run) string {
	if r.Started == nil {
		return ""
	}
	end := time.Now()
	if r.Ended != nil {
		end = r.Ended.AsTime()
	}
	return end.Sub(r.Started.AsTime()).Round(100 * time.Millisecond).String()
}

func finalState(s string) bool { return s == "succeeded" || s == "failed" || s == "cancelled" }
