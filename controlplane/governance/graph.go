package governance

import (
	"encoding/json"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Query asks for a part of the graph.
type Query struct {
	Run     string // root: a run, or
	Dataset string // a dataset, "<herd>/<uri>"
	Up      bool
	Down    bool
	Depth   int // how many runs away from the root; 0: 5
	// Visible says whether the caller may see a herd. What it may not see is left out.
	Visible func(herd string) bool

	Column      string // with Dataset: follow this column
	ListColumns bool   // with Dataset: name its columns
	// Plan returns the plan of a run. It is needed for columns, which a Record does not store.
	Plan func(run string) (*plan.Plan, error)
}

// Bounds of an answer.
const (
	defaultDepth = 5
	maxNodes     = 2000
	maxVersions  = 20 // runs that used a dataset, looked at from it
)

// Walk returns the part of the graph that q reaches, each node and edge once.
//
// Errors: NotFound if the root is not there, or not visible.
func Walk(r Reader, q Query) (*apiv1.LineageResponse, error) {
	columns := q.Column != "" || q.ListColumns
	if columns && q.Dataset == "" {
		return nil, errs.E(errs.Invalid, "read lineage", "a column belongs to a dataset, and no dataset is named").WithField("column").
			WithHint("name the dataset as <herd>/<uri>; `runink lineage` lists the datasets")
	}
	if q.Depth == 0 {
		q.Depth = defaultDepth
	}
	w := &walk{
		r: r, q: q, out: &apiv1.LineageResponse{}, nodes: map[string]bool{}, edges: map[[2]string]bool{}, seen: map[visitKey]bool{},
		records: map[string]*Record{}, jobs: map[string]*jobInGraph{}, merged: map[string]string{},
	}
	var err error
	if q.Run != "" {
		err = w.fromRun()
	} else {
		err = w.fromDataset()
	}
	w.joinSame()
	if err == nil && columns {
		err = w.columns()
	}
	return w.out, err
}

type walk struct {
	r     Reader
	q     Query
	out   *apiv1.LineageResponse
	nodes map[string]bool
	edges map[[2]string]bool
	seen  map[visitKey]bool
	runs  []*Record // that have a node in the answer

	records map[string]*Record     // by run; nil: it has none
	jobs    map[string]*jobInGraph // by key
	same    [][2]string            // nodes that stand for one dataset: the written one, then the read one
	merged  map[string]string      // nodes that gave way to others
}

// visitKey is a step of the walk: into a run, or across a dataset.
type visitKey struct {
	run, name, digest string
	up, pipelines     bool
}

// record returns the record of a run, or nil if the run has none.
func (w *walk) record(run string) (*Record, error) {
	if rec, ok := w.records[run]; ok {
		return rec, nil
	}
	rec, ok, err := Find(w.r, run)
	if w.records[run] = nil; ok && err == nil {
		w.records[run] = &rec
	}
	return w.records[run], err
}

func (w *walk) fromRun() error {
	rec, ok, err := Find(w.r, w.q.Run)
	if err != nil {
		return err
	}
	if !ok || !w.q.Visible(rec.Herd) {
		return errs.E(errs.NotFound, "read lineage", "run %q has no lineage", w.q.Run).WithField("run").
			WithHint("lineage is recorded when a run succeeds; `runink ps -a` shows runs")
	}
	all := make([]bool, len(rec.Nodes))
	for i := range all {
		all[i] = true
	}
	w.add(&rec, all)
	return w.onward(&rec, all, 1)
}

func (w *walk) fromDataset() error {
	const op = "read lineage"
	herd, uri, _ := strings.Cut(w.q.Dataset, "/")
	missing := errs.E(errs.NotFound, op, "there is no dataset %q", w.q.Dataset).WithField("dataset").
		WithHint("datasets are named <herd>/<uri>, as `runink catalog search` lists them")
	if !w.q.Visible(herd) {
		return missing
	}
	n := 0
	var err error
	prefix := usePrefix + escaped(w.q.Dataset) + "/"
	w.r.Range(prefix, func(key string, v barn.Value) bool {
		if n++; n > maxVersions {
			w.out.Truncated = true
			return false
		}
		var u use
		if err = json.Unmarshal(v.Data, &u); err != nil {
			err = errs.E(errs.Corrupt, op, "%w", err).WithField(key)
			return false
		}
		run := key[strings.LastIndexByte(key, '/')+1:]
		if u.Written && w.q.Up || !u.Written && w.q.Down {
			err = w.visit(run, uri, u.Digest, u.Written, 1)
			return err == nil
		}
		// The other end is not asked for, but the dataset itself is there.
		err = w.only(run, u)
		return err == nil
	})
	if err != nil {
		return err
	}
	if n == 0 && !w.hasUsers(w.q.Dataset) {
		return missing
	}
	return w.fromName(n > 0)
}

func (w *walk) hasUsers(dataset string) (found bool) {
	w.r.Range(UserPrefix+escaped(dataset)+"/", func(string, barn.Value) bool { found = true; return false })
	return found
}

// fromName follows the root dataset by its name. own says whether pipelines have used that name.
func (w *walk) fromName(own bool) (err error) {
	var root string
	if i := slices.IndexFunc(w.out.Nodes, func(n *apiv1.LineageNode) bool { return n.Kind == KindDataset && n.Name == w.q.Dataset }); i >= 0 {
		root = w.out.Nodes[i].Id
	} else {
		root = w.named(w.q.Dataset, 0)
	}
	for _, up := range []bool{true, false} {
		switch {
		case err != nil || up && !w.q.Up || !up && !w.q.Down:
		case own:
			err = w.fromOwn(root, w.q.Dataset, up, 0)
		default:
			err = w.across(root, w.q.Dataset, up, 0, true)
		}
	}
	return err
}

// only adds the dataset node of a use, without its run.
func (w *walk) only(run string, u use) error {
	rec, err := w.record(run)
	if rec == nil {
		return err
	}
	keep := make([]bool, len(rec.Nodes))
	for i, n := range rec.Nodes {
		keep[i] = n.Kind == KindDataset && n.Written == u.Written && DatasetID(rec.Herd, n.Name) == w.q.Dataset
	}
	w.add(rec, keep)
	if w.q.Down && u.Written || w.q.Up && !u.Written {
		return w.onward(rec, keep, 1)
	}
	return nil
}

// visit adds what of a run lies above (up) or below a dataset of it, and goes on from
// there. The dataset is known by its digest, or by its URI if it has none.
func (w *walk) visit(run, uri, digest string, up bool, depth int) error {
	key := visitKey{run: run, digest: digest, up: up}
	if digest == "" {
		key.name = uri
	}
	if w.seen[key] {
		return nil
	}
	w.seen[key] = true
	rec, err := w.record(run)
	if rec == nil || !w.q.Visible(rec.Herd) {
		return err
	}
	keep := make([]bool, len(rec.Nodes))
	for i, n := range rec.Nodes {
		keep[i] = n.Kind == KindDataset && n.Written == up && n.Digest == digest && (digest != "" || n.Name == uri)
	}
	rec.spread(keep, up)
	w.add(rec, keep)
	return w.onward(rec, keep, depth)
}

// spread marks what leads to the marked nodes (up), or follows from them.
func (r *Record) spread(keep []bool, up bool) {
	for changed := true; changed; {
		changed = false
		for _, e := range r.Edges {
			from, to := e.From, e.To
			if up {
				from, to = to, from
			}
			if keep[from] && !keep[to] {
				keep[to], changed = true, true
			}
		}
	}
}

// onward follows the datasets among the kept nodes to the runs that wrote or read the same
// content, and to those that use the same name.
func (w *walk) onward(rec *Record, keep []bool, depth int) error {
	for i, n := range rec.Nodes {
		if !keep[i] || n.Kind != KindDataset {
			continue
		}
		up := !n.Written
		if up && !w.q.Up || !up && !w.q.Down {
			continue
		}
		if err := w.fromOwn(w.id(rec, &n), DatasetID(rec.Herd, n.Name), up, depth); err != nil {
			return err
		}
		if n.Digest == "" {
			continue
		}
		var runs []string
		prefix := dataKey(n.Digest, up)
		w.r.Range(prefix, func(key string, _ barn.Value) bool {
			runs = append(runs, strings.TrimPrefix(key, prefix))
			return len(runs) < maxVersions
		})
		for _, run := range runs {
			if run == rec.Run {
				continue
			}
			if depth >= w.q.Depth || len(w.out.Nodes) >= maxNodes {
				w.out.Truncated = true
				return nil
			}
			if err := w.visit(run, n.Name, n.Digest, up, depth+1); err != nil {
				return err
			}
			if err := w.join(rec, &n, run); err != nil {
				return err
			}
		}
	}
	return nil
}

// join adds an edge where the same content has another name in the other run.
func (w *walk) join(rec *Record, n *Node, run string) error {
	other, err := w.record(run)
	if other == nil {
		return err
	}
	for i := range other.Nodes {
		o := &other.Nodes[i]
		if o.Kind != KindDataset || o.Digest != n.Digest || o.Written == n.Written {
			continue
		}
		from, to := w.id(other, o), w.id(rec, n)
		if n.Written {
			from, to = to, from
		}
		if from != to && w.nodes[from] && w.nodes[to] {
			w.edge(from, to, n.Rows)
		}
	}
	return nil
}

func (w *walk) id(r *Record, n *Node) string {
	if n.Kind == KindDataset {
		id := "dataset:" + DatasetID(r.Herd, n.Name)
		if n.Digest != "" {
			id += "@" + n.Digest
		}
		return w.kept(id)
	}
	return "step:" + r.Run + "/" + n.Name
}

func (w *walk) add(r *Record, keep []bool) {
	if !slices.ContainsFunc(w.runs, func(o *Record) bool { return o.Run == r.Run }) {
		w.runs = append(w.runs, r)
	}
	for i := range r.Nodes {
		n := &r.Nodes[i]
		id := w.id(r, n)
		if !keep[i] || w.nodes[id] {
			continue
		}
		w.nodes[id] = true
		out := &apiv1.LineageNode{
			Id: id, Kind: n.Kind, Name: n.Name, Run: r.Run, Rows: n.Rows, Contract: n.Contract, ContractDigest: n.Schema,
			CodeDigest: r.Code, DataDigest: n.Digest, Rejected: n.Rejected, Time: timestamppb.New(r.Time),
		}
		if n.Kind == KindDataset {
			out.Name, out.CodeDigest = DatasetID(r.Herd, n.Name), ""
		}
		w.out.Nodes = append(w.out.Nodes, out)
	}
	for _, e := range r.Edges {
		if keep[e.From] && keep[e.To] {
			w.edge(w.id(r, &r.Nodes[e.From]), w.id(r, &r.Nodes[e.To]), e.Rows)
		}
	}
}

func (w *walk) edge(from, to string, rows int64) {
	k := [2]string{from, to}
	if !w.edges[k] {
		w.edges[k] = true
		w.out.Edges = append(w.out.Edges, &apiv1.LineageEdge{From: from, To: to, Rows: rows})
	}
}
