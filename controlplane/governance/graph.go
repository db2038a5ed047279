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

// Query selects a part of the lineage graph.
type Query struct {
	Run     string // the root run; set either Run or Dataset
	Dataset string // the root dataset, as "<herd>/<uri>"
	Up      bool
	Down    bool
	Depth   int // maximum distance from the root, in runs; 0 means 5
	// Visible reports whether the caller may see a herd. Other herds are omitted from the result.
	Visible func(herd string) bool

	// Writers is set if Dataset is a managed table. It holds the runs whose rows the table has, which after a restore are
	// not the last that wrote it.
	Writers []string

	Column      string // trace this column; requires Dataset
	ListColumns bool   // list the columns of Dataset
	// Plan returns the plan of a run. Column queries need the plan, because a Record does not store columns.
	Plan func(run string) (*plan.Plan, error)
}

// Limits on the size of a result.
const (
	defaultDepth = 5
	maxNodes     = 2000
	maxVersions  = 20 // maximum number of runs to follow from one dataset
)

// Walk returns the part of the graph that q selects. Each node and edge appears once.
//
// Errors: NotFound if the root does not exist or is not visible to the caller.
func Walk(r barn.Reader, q Query) (*apiv1.LineageResponse, error) {
	columns := q.Column != "" || q.ListColumns
	if columns && q.Dataset == "" {
		return nil, errs.E(errs.Invalid, "read lineage", "a column query requires a dataset").WithField("column").
			WithHint("specify the dataset as <herd>/<uri>; `runink lineage` lists the datasets")
	}
	if q.Depth == 0 {
		q.Depth = defaultDepth
	}
	w := &walk{
		r: r, q: q, out: &apiv1.LineageResponse{}, nodes: map[string]bool{}, edges: map[[2]string]bool{}, seen: map[visitKey]bool{},
		records: map[string]*Record{}, jobs: map[string]*jobInGraph{}, merged: map[string]string{}, firstReaders: map[[2]string]string{},
	}
	var err error
	if q.Run != "" {
		err = w.fromRun()
	} else {
		err = w.fromDataset()
	}
	w.mergeSameDatasets()
	w.nameSnapshots()
	if err == nil && columns {
		err = w.resolveColumns()
	}
	return w.out, err
}

type walk struct {
	r     barn.Reader
	q     Query
	out   *apiv1.LineageResponse
	nodes map[string]bool
	edges map[[2]string]bool
	seen  map[visitKey]bool
	runs  []*Record // runs that have a node in the result

	records     map[string]*Record     // cache by run ID; nil if the run has no record
	jobs        map[string]*jobInGraph // by JobRun key
	sameDataset [][2]string            // pairs of nodes for the same dataset: {written, read}
	merged      map[string]string      // maps a merged node to the node that replaced it
	snapshots   []snapshotRead

	firstReaders map[[2]string]string // cache by dataset and digest
}

// visitKey identifies one step of the walk, which either enters a run or follows a dataset by name.
type visitKey struct {
	run, name, digest    string
	up, includePipelines bool
}

// record returns the lineage record of a run, or nil if the run has none.
func (w *walk) record(run string) (*Record, error) {
	if rec, ok := w.records[run]; ok {
		return rec, nil
	}
	rec, ok, err := Find(w.r, run)
	w.records[run] = nil
	if ok && err == nil {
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
			WithHint("lineage is recorded when a run succeeds; list runs with `runink ps -a`")
	}
	all := make([]bool, len(rec.Nodes))
	for i := range all {
		all[i] = true
	}
	w.addRecord(&rec, all)
	return w.followDatasets(&rec, all, 1)
}

func (w *walk) fromDataset() error {
	const op = "read lineage"
	herd, uri, _ := strings.Cut(w.q.Dataset, "/")
	notFound := errs.E(errs.NotFound, op, "dataset %q not found", w.q.Dataset).WithField("dataset").
		WithHint("specify the dataset as <herd>/<uri>; `runink catalog search` lists the datasets")
	if !w.q.Visible(herd) {
		return notFound
	}
	followsWriters := w.q.Up && w.q.Writers != nil
	if followsWriters {
		if err := w.visitWriters(uri); err != nil {
			return err
		}
	}
	useCount := 0
	var err error
	prefix := usePrefix + escapeDataset(w.q.Dataset) + "/"
	w.r.Range(prefix, func(key string, v barn.Value) bool {
		useCount++
		if useCount > maxVersions {
			w.out.Truncated = true
			return false
		}
		var u datasetUse
		if err = json.Unmarshal(v.Data, &u); err != nil {
			err = errs.E(errs.Corrupt, op, "%w", err).WithField(key)
			return false
		}
		run := key[strings.LastIndexByte(key, '/')+1:]
		if u.Written && followsWriters {
			return true
		}
		if u.Written && w.q.Up || !u.Written && w.q.Down {
			err = w.visit(run, uri, u.Digest, u.Written, 1)
			return err == nil
		}
		// The query does not follow this direction, but the dataset itself still belongs in the result.
		err = w.addDatasetOnly(run, u)
		return err == nil
	})
	if err != nil {
		return err
	}
	if useCount == 0 && !barn.Any(w.r, UserPrefix+escapeDataset(w.q.Dataset)+"/") {
		return notFound
	}
	return w.followRootByName(useCount > 0)
}

// followRootByName follows the root dataset by name. usedByPipeline reports whether any pipeline has used that name.
func (w *walk) followRootByName(usedByPipeline bool) (err error) {
	var root string
	if i := slices.IndexFunc(w.out.Nodes, func(n *apiv1.LineageNode) bool { return n.Kind == KindDataset && n.Name == w.q.Dataset }); i >= 0 {
		root = w.out.Nodes[i].Id
	} else {
		root = w.addNamedDataset(w.q.Dataset, 0)
	}
	for _, up := range []bool{true, false} {
		switch {
		case err != nil || up && (!w.q.Up || w.q.Writers != nil) || !up && !w.q.Down:
		case usedByPipeline:
			err = w.followPipelineDataset(root, w.q.Dataset, up, 0)
		default:
			err = w.followByName(root, w.q.Dataset, up, 0, true)
		}
	}
	return err
}

// addDatasetOnly adds the node of a dataset that a run read or wrote, without the run's other nodes.
func (w *walk) addDatasetOnly(run string, u datasetUse) error {
	rec, err := w.record(run)
	if rec == nil {
		return err
	}
	keep := make([]bool, len(rec.Nodes))
	for i, n := range rec.Nodes {
		keep[i] = n.Kind == KindDataset && n.Written == u.Written && DatasetID(rec.Herd, n.Name) == w.q.Dataset
	}
	w.addRecord(rec, keep)
	if w.q.Down && u.Written || w.q.Up && !u.Written {
		return w.followDatasets(rec, keep, 1)
	}
	return nil
}

// visit adds the nodes of a run that are upstream (if up is set) or downstream of one of its datasets, and continues
// the walk from them.
func (w *walk) visit(run, uri, digest string, up bool, depth int) error {
	key := visitKey{run: run, name: uri, digest: digest, up: up}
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
		keep[i] = n.Kind == KindDataset && n.Written == up && n.Digest == digest && n.Name == uri
	}
	rec.markReachable(keep, up)
	w.addRecord(rec, keep)
	return w.followDatasets(rec, keep, depth)
}

// markReachable extends keep to all nodes that are upstream (if up is set) or downstream of the nodes already
// marked.
func (r *Record) markReachable(keep []bool, up bool) {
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

// followDatasets continues the walk from each dataset marked in keep. It visits the runs that wrote or read a
// dataset with the same content or the same name.
func (w *walk) followDatasets(rec *Record, keep []bool, depth int) error {
	for i, n := range rec.Nodes {
		if !keep[i] || n.Kind != KindDataset {
			continue
		}
		up := !n.Written
		if up && !w.q.Up || !up && !w.q.Down {
			continue
		}
		if len(n.Writers) > 0 {
			if err := w.followWriters(rec, &n, depth); err != nil {
				return err
			}
			continue
		}
		if err := w.followPipelineDataset(w.nodeID(rec, &n), DatasetID(rec.Herd, n.Name), up, depth); err != nil {
			return err
		}
		if n.Digest == "" {
			continue
		}
		for _, run := range runsWithContent(w.r, n.Digest, up) {
			if err := w.followContent(rec, &n, run, depth); err != nil {
				return err
			}
		}
	}
	return nil
}

// followContent continues the walk in another run that has written the input n, or has read the output n.
func (w *walk) followContent(rec *Record, n *Node, run string, depth int) error {
	other, err := w.record(run)
	if other == nil || run == rec.Run {
		return err
	}
	for i := range other.Nodes {
		o := &other.Nodes[i]
		if o.Kind != KindDataset || o.Digest != n.Digest || o.Written == n.Written {
			continue
		}
		writer, output, reader, input := other, o, rec, n
		if n.Written {
			writer, output, reader, input = rec, n, other, o
		}
		switch linked, err := w.supplies(writer, output, reader, input); {
		case err != nil:
			return err
		case !linked:
			continue
		case depth >= w.q.Depth || len(w.out.Nodes) >= maxNodes:
			w.out.Truncated = true
			return nil
		}
		if err := w.visit(run, o.Name, o.Digest, o.Written, depth+1); err != nil {
			return err
		}
		if from, to := w.nodeID(writer, output), w.nodeID(reader, input); from != to && w.nodes[from] && w.nodes[to] {
			w.addEdge(from, to, n.Rows)
		}
	}
	return nil
}

func (w *walk) nodeID(r *Record, n *Node) string {
	if n.Kind == KindDataset {
		id := "dataset:" + DatasetID(r.Herd, n.Name)
		if n.Digest != "" {
			id += "@" + n.Digest
		}
		return w.canonicalID(id)
	}
	return "step:" + r.Run + "/" + n.Name
}

func (w *walk) addRecord(r *Record, keep []bool) {
	if !slices.ContainsFunc(w.runs, func(o *Record) bool { return o.Run == r.Run }) {
		w.runs = append(w.runs, r)
	}
	for i := range r.Nodes {
		n := &r.Nodes[i]
		id := w.nodeID(r, n)
		if keep[i] && n.Snapshot != "" {
			w.snapshots = append(w.snapshots, snapshotRead{id, n.Snapshot})
		}
		if !keep[i] || w.nodes[id] {
			continue
		}
		w.nodes[id] = true
		out := &apiv1.LineageNode{
			Id: id, Kind: n.Kind, Name: n.Name, Run: r.Run, Rows: n.Rows, Contract: n.Contract, ContractDigest: n.Schema,
			CodeDigest: r.Code, DataDigest: n.Digest, System: n.System, Rejected: n.Rejected, Time: timestamppb.New(r.Time),
		}
		if n.Kind == KindDataset {
			out.Name, out.CodeDigest = DatasetID(r.Herd, n.Name), ""
		}
		w.out.Nodes = append(w.out.Nodes, out)
	}
	for _, e := range r.Edges {
		if keep[e.From] && keep[e.To] {
			w.addEdge(w.nodeID(r, &r.Nodes[e.From]), w.nodeID(r, &r.Nodes[e.To]), e.Rows)
		}
	}
}

func (w *walk) addEdge(from, to string, rows int64) {
	k := [2]string{from, to}
	if !w.edges[k] {
		w.edges[k] = true
		w.out.Edges = append(w.out.Edges, &apiv1.LineageEdge{From: from, To: to, Rows: rows})
	}
}
