package governance

import (
	"errors"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// column identifies one column of a node in the dataset graph.
type column struct{ node, name string }

func (c column) id() string { return c.node + "#" + c.name }

// columnGraph is the column-level version of the dataset graph that a walk produced.
type columnGraph struct {
	nodes         map[string]*apiv1.LineageNode
	rows          map[[2]string]int64 // row count of each edge in the dataset graph
	names         map[string][]string // column names, by node ID
	up, down      map[column][]column
	originUnknown map[column]bool
	blocks        map[string]*plan.Block // by node ID
}

// resolveColumns lists the columns of the root dataset in the response. If the query selects a column, it also
// replaces the dataset graph with the lineage graph of that column.
func (w *walk) resolveColumns() error {
	g, err := w.buildColumnGraph()
	if err != nil {
		return err
	}
	var roots []column // one per version of the dataset
	for _, n := range w.out.Nodes {
		if n.Kind != KindDataset || n.Name != w.q.Dataset {
			continue
		}
		w.out.Columns = appendUnique(w.out.Columns, g.names[n.Id]...)
		if slices.Contains(g.names[n.Id], w.q.Column) {
			roots = append(roots, column{n.Id, w.q.Column})
		}
	}
	if w.q.Column == "" {
		return nil
	}
	if len(roots) == 0 {
		hint := "available columns: " + strings.Join(w.out.Columns, ", ")
		if len(w.out.Columns) == 0 {
			hint = "omit the column; the columns of dead-letter files and of datasets from deleted runs are unknown"
		}
		return errs.E(errs.NotFound, "read lineage", "dataset %q has no column %q", w.q.Dataset, w.q.Column).WithField("column").WithHint("%s", hint)
	}
	w.out.Nodes, w.out.Edges = nil, nil
	if w.q.Up {
		w.followColumns(g, roots, true)
	}
	if w.q.Down {
		w.followColumns(g, roots, false)
	}
	return nil
}

func (w *walk) buildColumnGraph() (*columnGraph, error) {
	g := &columnGraph{
		nodes: map[string]*apiv1.LineageNode{}, rows: map[[2]string]int64{}, names: map[string][]string{},
		up: map[column][]column{}, down: map[column][]column{}, originUnknown: map[column]bool{}, blocks: map[string]*plan.Block{},
	}
	for _, n := range w.out.Nodes {
		g.nodes[n.Id] = n
	}
	for _, e := range w.out.Edges {
		g.rows[[2]string{e.From, e.To}] = e.Rows
	}
	for _, rec := range w.runs {
		p, err := w.q.Plan(rec.Run)
		switch {
		case errors.Is(err, errs.NotFound), errors.Is(err, errs.Unavailable):
			w.out.RunsWithoutColumns = append(w.out.RunsWithoutColumns, rec.Run)
			continue
		case err != nil:
			return nil, err
		}
		blocks := Blocks(p)
		if len(blocks) != len(rec.Nodes) {
			return nil, errs.E(errs.Corrupt, "read lineage", "run %s has %d blocks, but its lineage record has %d", rec.Run, len(blocks), len(rec.Nodes))
		}
		ids := map[string]string{}
		for i, b := range blocks {
			ids[b.Name] = w.nodeID(rec, &rec.Nodes[i])
		}
		g.addPlan(p, ids)
	}
	for _, e := range w.out.Edges { // link datasets that have the same content under different names
		if from, to := g.nodes[e.From], g.nodes[e.To]; from.DataDigest != "" && from.DataDigest == to.DataDigest {
			g.linkByName(e.From, e.To)
		}
	}
	w.addJobColumns(g)
	return g, nil
}

// addPlan adds the columns of one run. ids maps the run's block names to node IDs.
func (g *columnGraph) addPlan(p *plan.Plan, ids map[string]string) {
	inputs := map[string][]string{}
	for _, e := range p.Edges {
		if e.Port == "" {
			inputs[e.To] = appendUnique(inputs[e.To], ids[e.From])
		}
	}
	for _, b := range Blocks(p) {
		id := ids[b.Name]
		g.blocks[id] = b
		schema, _ := p.SchemaOf(b)
		for _, f := range schema.Fields {
			g.names[id] = appendUnique(g.names[id], f.Name)
		}
		if b.Kind == plan.KindSink {
			for _, from := range inputs[b.Name] {
				g.linkByName(from, id)
			}
		}
	}
	for _, c := range p.Columns {
		to := column{ids[c.Block], c.Field}
		for _, from := range c.From {
			g.link(column{ids[from.Block], from.Field}, to)
		}
		if !c.Unknown {
			continue
		}
		g.originUnknown[to] = true
		for _, from := range inputs[c.Block] {
			for _, name := range g.names[from] {
				g.link(column{from, name}, to)
			}
		}
	}
}

func (g *columnGraph) linkByName(from, to string) {
	for _, name := range g.names[to] {
		if slices.Contains(g.names[from], name) {
			g.link(column{from, name}, column{to, name})
		}
	}
}

// link connects two columns, provided that the dataset graph has an edge between their nodes.
func (g *columnGraph) link(from, to column) {
	if _, ok := g.rows[[2]string{from.node, to.node}]; !ok {
		return
	}
	g.down[from] = append(g.down[from], to)
	if !g.originUnknown[to] {
		g.up[to] = append(g.up[to], from)
	}
}

// followColumns adds the columns that are reachable from roots in one direction, breadth first.
func (w *walk) followColumns(g *columnGraph, roots []column, up bool) {
	var queue []column
	queued := map[column]bool{}
	add := func(c column) {
		if !w.nodes[c.id()] {
			n := proto.CloneOf(g.nodes[c.node])
			n.Id, n.Column, n.OriginUnknown = c.id(), c.name, g.originUnknown[c]
			if b := g.blocks[c.node]; b != nil {
				n.Expression = b.ExpressionOf(c.name)
			}
			w.nodes[n.Id], w.out.Nodes = true, append(w.out.Nodes, n)
		}
		if !queued[c] {
			queued[c], queue = true, append(queue, c)
		}
	}
	for _, c := range roots {
		add(c)
	}
	neighbours := g.down
	if up {
		neighbours = g.up
	}
	for ; len(queue) > 0; queue = queue[1:] {
		for _, c := range neighbours[queue[0]] {
			if len(w.out.Nodes) >= maxNodes {
				w.out.Truncated = true
				return
			}
			add(c)
			from, to := queue[0], c
			if up {
				from, to = to, from
			}
			w.addEdge(from.id(), to.id(), g.rows[[2]string{from.node, to.node}])
		}
	}
}

func appendUnique(list []string, items ...string) []string {
	for _, s := range items {
		list = slicesx.AppendNew(list, s)
	}
	return list
}
