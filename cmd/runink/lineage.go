package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/overview"
)

func newLineageCmd() *cobra.Command {
	var up, down bool
	var depth int32
	var column string
	c := &cobra.Command{
		Use:   "lineage [RUN|HERD/URI]",
		Short: "Show the lineage of a run, dataset or column",
		Long: `Show the datasets and steps upstream (--up) or downstream (--down) of a run or dataset, or both. Without
an argument, list the datasets. With a dataset, --column traces one of its columns through steps and runs.

Runs are linked by content digest: an input is linked to the run that wrote exactly that data. Data in
external systems, and jobs of other tools, are linked by dataset name.

With -o openlineage, print a run's events in OpenLineage 2-0-2 format, one JSON object per line: START,
followed by COMPLETE, FAIL or ABORT once the run has finished.`,
		Example: `  runink lineage 1hkz3v0c8q2m4x7a
  runink lineage 1hkz3v0c8q2m4x7a -o openlineage
  runink lineage --down analytics/file://data/airports.csv`,
		Args: atMostOneArg("run or dataset"),
		RunE: withAPI(func(c *clusterCmd) error {
			cl := v1.NewGovernanceServiceClient(c)
			form := outputForm(c)
			if form == formOpenLineage {
				return printOpenLineage(c, cl, c.args, up || down || depth != 0 || column != "")
			}
			if len(c.args) == 0 {
				if column != "" {
					return badInput(c, "this flag requires a dataset").WithField("--column").WithHint("runink lineage HERD/URI --column %s", column)
				}
				return emitReply(c, cl.ListDatasets, &v1.ListDatasetsRequest{}, func(w io.Writer, l *v1.ListDatasetsResponse) {
					row(w, "DATASET", "ROWS", "CONTRACT", "RUN", "TIME")
					for _, d := range l.Datasets {
						row(w, d.Name, d.Rows, d.Contract, d.Run, formatTime(d.Time))
					}
				})
			}
			req := &v1.LineageRequest{Depth: depth, Column: column}
			if strings.Contains(c.args[0], "/") {
				req.Root = &v1.LineageRequest_Dataset{Dataset: c.args[0]}
			} else {
				req.Root = &v1.LineageRequest_Run{Run: c.args[0]}
			}
			switch {
			case up && !down:
				req.Direction = "up"
			case down && !up:
				req.Direction = "down"
			}
			l, err := cl.Lineage(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, l, func(w io.Writer) { newLineageTree(l, req.GetDataset(), req.Direction == "down").print(w) })
		}),
	}
	addClientFlags(c)
	c.AddCommand(newLineagePostCmd(), newLineageEndpointCmd())
	addOutputFlag(c, formOpenLineage)
	c.Flags().BoolVar(&up, "up", false, "show only upstream lineage")
	c.Flags().BoolVar(&down, "down", false, "show only downstream lineage")
	c.Flags().StringVar(&column, "column", "", "`NAME` of the column to trace")
	c.Flags().Int32Var(&depth, "depth", 0, "maximum depth, in runs (default 5)")
	return c
}

// formOpenLineage is an additional -o format that only this command supports.
const formOpenLineage = "openlineage"

// printOpenLineage prints a run's events, one per line.
func printOpenLineage(c command, cl v1.GovernanceServiceClient, args []string, filtered bool) error {
	const op = "lineage"
	if len(args) == 0 || strings.Contains(args[0], "/") {
		return errs.E(errs.Invalid, op, "OpenLineage output requires a run").WithField("-o").
			WithHint("run `runink lineage RUN -o openlineage`; `runink lineage` shows the run of each dataset")
	}
	if filtered {
		return errs.E(errs.Invalid, op, "OpenLineage output cannot be filtered").WithField("-o").WithHint("omit --up, --down, --depth and --column")
	}
	resp, err := cl.OpenLineage(c.Context(), &v1.OpenLineageRequest{Run: args[0]})
	if err != nil {
		return err
	}
	for _, e := range resp.GetEvents() {
		if _, err := fmt.Fprintln(c.OutOrStdout(), e); err != nil {
			return errs.E(errs.Internal, op, "%w", err)
		}
	}
	return nil
}

// lineageTree prints the lineage graph as trees. By default, each final output is the root of a tree, with its
// inputs below it. If down is set, each original input is a root, with the data derived from it below it. A subtree
// is printed only once, and later occurrences refer to it.
type lineageTree struct {
	nodes              map[string]*v1.LineageNode
	runs               map[string][]string          // runs that produced each node; empty for external data
	edges              map[string][]*v1.LineageEdge // edges to follow from a node
	roots              []string
	down               bool
	seen               map[string]bool
	truncated          bool
	runsWithoutColumns []string // runs whose column lineage is unknown
}

func newLineageTree(l *v1.LineageResponse, dataset string, down bool) *lineageTree {
	l = overview.CollapseLineage(l)
	t := &lineageTree{nodes: map[string]*v1.LineageNode{}, runs: map[string][]string{}, edges: map[string][]*v1.LineageEdge{}, down: down, seen: map[string]bool{}, truncated: l.Truncated, runsWithoutColumns: l.RunsWithoutColumns}
	hasParent := map[string]bool{}
	for _, n := range l.Nodes {
		t.nodes[n.Id] = n
		if n.Kind != "dataset" && n.Run != "" {
			t.runs[n.Id] = []string{n.Run}
		}
	}
	for _, e := range l.Edges {
		// A dataset is identified by its content, so several runs may have produced it. The Run field of its node
		// cannot be used, because it may refer to a run that only read the dataset.
		if from := t.nodes[e.From]; from != nil && from.Kind != "dataset" && from.Run != "" && !slices.Contains(t.runs[e.To], from.Run) {
			t.runs[e.To] = append(t.runs[e.To], from.Run)
		}
		from, to := e.To, e.From
		if down {
			from, to = to, from
		}
		t.edges[from] = append(t.edges[from], e)
		hasParent[to] = true
	}
	for _, n := range l.Nodes {
		if !hasParent[n.Id] {
			t.roots = append(t.roots, n.Id)
		}
	}
	for _, isRequested := range []bool{true, false} { // A cycle has no root, so it starts at the requested dataset, or at any.
		for _, n := range l.Nodes {
			if hasParent[n.Id] && n.Kind == "dataset" && (n.Name == dataset) == isRequested {
				t.roots = append(t.roots, n.Id)
			}
		}
	}
	return t
}

func (t *lineageTree) print(w io.Writer) {
	for _, id := range t.roots {
		if !t.seen[id] {
			t.node(w, id, "", "", -1, t.runs[id])
		}
	}
	if len(t.runsWithoutColumns) > 0 {
		fmt.Fprintln(w, "these runs are omitted because their bundles were deleted or are unavailable: "+strings.Join(t.runsWithoutColumns, ", "))
	}
	if t.truncated {
		fmt.Fprintln(w, "… output truncated; increase --depth to see more")
	}
}

// node prints a node and its subtree. prefix goes before the node's own line, and childPrefix before the lines below
// it. runs lists the runs that produced the node on this path through the graph.
func (t *lineageTree) node(w io.Writer, id, prefix, childPrefix string, rows int64, runs []string) {
	n := t.nodes[id]
	if n == nil {
		return
	}
	line := prefix + n.Name
	if n.Kind != "dataset" {
		line += " (" + strings.Join(slices.DeleteFunc([]string{n.Kind, n.Tool, n.State}, func(s string) bool { return s == "" }), ", ") + ")"
	}
	if n.Column != "" {
		line += ", column " + n.Column
	}
	if n.Expression != "" {
		line += ": " + n.Expression
	}
	if n.OriginUnknown {
		line += " (origin unknown)"
	}
	if rows < 0 {
		rows = n.Rows
	}
	if rows > 0 || n.Kind != "job" && n.Run != "" { // other tools may not report row counts
		line += fmt.Sprintf("  %d rows", rows)
	}
	if n.Contract != "" {
		line += ", " + n.Contract
	}
	for k, rows := range mapsx.Sorted(n.Rejected) {
		if rows > 0 {
			line += fmt.Sprintf(", %d rejected: %s", rows, k)
		}
	}
	if n.DataDigest != "" {
		line += "  " + abbreviateDigest(n.DataDigest)
	}
	if n.System != "" {
		line += "  system " + n.System
	}
	if n.Snapshot != "" {
		line += "  snapshot " + n.Snapshot
	}
	if len(runs) > 0 {
		line += "  run " + strings.Join(runs, ", ")
	}
	line = sanitize(line)
	if t.seen[id] && len(t.edges[id]) > 0 {
		fmt.Fprintln(w, line+"  (as above)")
		return
	}
	t.seen[id] = true
	fmt.Fprintln(w, line)
	for i, e := range t.edges[id] {
		branch, bar := "├─ ", "│  "
		if i == len(t.edges[id])-1 {
			branch, bar = "└─ ", "   "
		}
		child, childRuns := e.From, t.runs[e.From]
		if t.down {
			child, childRuns = e.To, t.runs[e.To]
			if n.Kind != "dataset" {
				childRuns = t.runs[id]
			}
		}
		t.node(w, child, childPrefix+branch, childPrefix+bar, e.Rows, childRuns)
	}
}

// abbreviateDigest returns a prefix of digest that is long enough to identify it.
func abbreviateDigest(digest string) string {
	if i := strings.IndexByte(digest, ':'); i >= 0 && len(digest) > i+13 {
		return digest[:i+13]
	}
	return digest
}
