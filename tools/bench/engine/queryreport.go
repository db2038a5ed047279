package engine

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"github.com/runink/runink/tools/bench/measure"
)

// report prints the table for a suite and saves it to a file. If complete is true, meaning that no query failed, it
// also records the means as results.
func (r *queryRun) report(s suite, lines []queryLine, complete bool) error {
	means := queryLine{title: "mean"}
	for i := range r.contenders {
		means.costs = append(means.costs, geometricMean(lines, i))
	}
	var text bytes.Buffer
	fmt.Fprintf(&text, "%s, %s. Ratios are Runink divided by the peer, so below 1 Runink is better. Means are geometric.\n", s.name, r.workload.size)
	tw := tabwriter.NewWriter(&text, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(tw, "query\trows\tours: cpu s\twall s\tMB\t")
	for _, c := range r.contenders[1:] {
		fmt.Fprintf(tw, "%s: cpu s\twall s\tMB\tratio: cpu\twall\tmemory\t", c.name)
	}
	for _, l := range lines {
		fmt.Fprintf(tw, "\n%s\t%d\t%s", l.title, l.rows, l.cells())
	}
	if complete {
		fmt.Fprintf(tw, "\n%s\t\t%s", means.title, means.cells())
		r.addMeans(s, means, len(lines))
		if s.isSQL() {
			r.addSQLResults(s, lines)
		}
	}
	fmt.Fprintln(tw)
	if err := tw.Flush(); err != nil {
		return err
	}
	r.b.Logf("%s", &text)
	return os.WriteFile(filepath.Join(r.b.Out, strings.ReplaceAll(s.name, "/", "-")+".txt"), text.Bytes(), 0o644)
}

func (l queryLine) cells() string {
	format := func(c cost) string {
		return measure.FormatNumber(c.CPU) + "\t" + measure.FormatNumber(c.Wall) + "\t" + measure.FormatNumber(c.Memory) + "\t"
	}
	ours := l.costs[0]
	text := format(ours)
	for _, peer := range l.costs[1:] {
		text += format(peer) + format(cost{ours.CPU / peer.CPU, ours.Wall / peer.Wall, ours.Memory / peer.Memory})
	}
	return text
}

func (r *queryRun) addMeans(s suite, means queryLine, queries int) {
	note := fmt.Sprintf("geometric mean of %d queries, %s; Runink's whole process compared with the peer's query alone, %d threads each", queries, r.workload.size, queryThreads)
	ours := means.costs[0]
	for i, c := range r.contenders[1:] {
		peer := means.costs[i+1]
		r.b.Add(measure.Result{Name: s.name + "/cpu", Value: ours.CPU, Unit: "s", Note: note}.WithPeer(c.name, peer.CPU, measure.LowerIsBetter))
		r.b.Add(measure.Result{Name: s.name + "/wall", Value: ours.Wall, Unit: "s", Note: note}.WithPeer(c.name, peer.Wall, measure.LowerIsBetter))
		r.b.Add(measure.Result{Name: s.name + "/memory", Value: ours.Memory, Unit: "MB", Note: "peak resident memory, minus that of a run that copies one row"}.WithPeer(c.name, peer.Memory, measure.LowerIsBetter))
	}
}

// geometricMean returns the geometric mean of one contender's costs over all queries.
func geometricMean(lines []queryLine, contender int) cost {
	var sum cost
	for _, l := range lines {
		c := l.costs[contender]
		sum = cost{sum.CPU + math.Log(c.CPU), sum.Wall + math.Log(c.Wall), sum.Memory + math.Log(c.Memory)}
	}
	n := float64(len(lines))
	return cost{math.Exp(sum.CPU / n), math.Exp(sum.Wall / n), math.Exp(sum.Memory / n)}
}
