package main

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
)

// report prints the table of a suite and keeps it in a file. The means become figures if no query has failed.
func (r *queryRun) report(s suite, lines []queryLine, complete bool) error {
	means := queryLine{title: "mean"}
	for i := range r.contenders {
		means.costs = append(means.costs, geometricMean(lines, i))
	}
	var text bytes.Buffer
	fmt.Fprintf(&text, "%s, %s. A ratio is ours divided by the peer's: below 1 we are ahead. Means are geometric.\n", s.name, r.workload.size)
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
	}
	fmt.Fprintln(tw)
	if err := tw.Flush(); err != nil {
		return err
	}
	r.b.logf("%s", &text)
	return os.WriteFile(filepath.Join(r.b.out, strings.ReplaceAll(s.name, "/", "-")+".txt"), text.Bytes(), 0o644)
}

func (l queryLine) cells() string {
	three := func(c cost) string { return number(c.CPU) + "\t" + number(c.Wall) + "\t" + number(c.Memory) + "\t" }
	ours := l.costs[0]
	text := three(ours)
	for _, peer := range l.costs[1:] {
		text += three(peer) + three(cost{ours.CPU / peer.CPU, ours.Wall / peer.Wall, ours.Memory / peer.Memory})
	}
	return text
}

func (r *queryRun) addMeans(s suite, means queryLine, queries int) {
	note := fmt.Sprintf("geometric mean of %d queries, %s; our whole process against the peer's query alone, %d threads each", queries, r.workload.size, queryThreads)
	ours := means.costs[0]
	for i, c := range r.contenders[1:] {
		peer := means.costs[i+1]
		r.b.add(Result{Name: s.name + "/cpu", Value: ours.CPU, Unit: "s", Note: note}.against(c.name, peer.CPU, lower))
		r.b.add(Result{Name: s.name + "/wall", Value: ours.Wall, Unit: "s", Note: note}.against(c.name, peer.Wall, lower))
		r.b.add(Result{Name: s.name + "/memory", Value: ours.Memory, Unit: "MB", Note: "resident at most, beyond that of a run that copies one row"}.against(c.name, peer.Memory, lower))
	}
}

// geometricMean averages the costs of one contender.
func geometricMean(lines []queryLine, contender int) cost {
	var sum cost
	for _, l := range lines {
		c := l.costs[contender]
		sum = cost{sum.CPU + math.Log(c.CPU), sum.Wall + math.Log(c.Wall), sum.Memory + math.Log(c.Memory)}
	}
	n := float64(len(lines))
	return cost{math.Exp(sum.CPU / n), math.Exp(sum.Wall / n), math.Exp(sum.Memory / n)}
}
