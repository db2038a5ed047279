package governance

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// Data in other systems has no digest, and neither have the datasets of other tools. This file joins them by name.

// jobInGraph is a job's run with the nodes of its datasets, by URI.
type jobInGraph struct {
	JobRun
	node            string
	inputs, outputs map[string]string
}

// fromOwn follows a dataset node of a pipeline's run by its name. Pipelines that exchange files are joined by content.
func (w *walk) fromOwn(node, name string, up bool, depth int) error {
	dataset, err := Resolve(w.r, name)
	if err != nil {
		return err
	}
	_, uri, _ := strings.Cut(dataset, "/")
	return w.across(node, dataset, up, depth, !strings.HasPrefix(uri, "file://"))
}

// across adds the writers (up) or the readers of a dataset, for which the node stands. It leaves pipelines out unless
// they are asked for.
func (w *walk) across(node, dataset string, up bool, depth int, pipelines bool) error {
	key := visitKey{name: dataset, up: up, pipelines: pipelines}
	if w.seen[key] {
		return nil
	}
	w.seen[key] = true
	users, err := Users(w.r, dataset, up)
	for i := 0; err == nil && i < len(users); i++ {
		switch u := &users[i]; {
		case u.Kind == KindPipeline && !pipelines:
		case depth >= w.q.Depth || len(w.out.Nodes) >= maxNodes:
			w.out.Truncated = true
			return nil
		case u.Kind == KindPipeline:
			err = w.pipeline(node, dataset, u, up, depth+1)
		default:
			err = w.job(node, dataset, u, up, depth+1)
		}
	}
	return err
}

func (w *walk) pipeline(node, dataset string, u *User, up bool, depth int) error {
	if err := w.visit(u.Run, u.URI, u.Digest, up, depth); err != nil {
		return err
	}
	herd, _, _ := strings.Cut(dataset, "/")
	own := w.id(&Record{Herd: herd}, &Node{Kind: KindDataset, Name: u.URI, Digest: u.Digest})
	if own != node && w.nodes[own] {
		from, to := directed(own, node, up)
		w.same = append(w.same, [2]string{from, to})
	}
	return nil
}

// directed orders a neighbour and the node from which the walk reached it, as an edge.
func directed(neighbour, node string, up bool) (from, to string) {
	if up {
		return neighbour, node
	}
	return node, neighbour
}

func (w *walk) job(node, dataset string, u *User, up bool, depth int) error {
	j := w.jobs[u.RunKey]
	if j == nil {
		run, ok, err := get[JobRun](w.r, u.RunKey)
		if err != nil || !ok {
			return err
		}
		j = &jobInGraph{run, "job:" + run.Job + "@" + run.ID, map[string]string{}, map[string]string{}}
		w.jobs[u.RunKey], w.nodes[j.node] = j, true
		n := &apiv1.LineageNode{Id: j.node, Kind: KindJob, Name: run.Job, Run: run.ID, Tool: run.Tool, State: run.State, Time: timestamppb.New(run.Time)}
		for _, d := range run.Outputs {
			n.Rows += d.Rows
		}
		w.out.Nodes = append(w.out.Nodes, n)
	}
	near, nearNodes, far, farNodes := j.Inputs, j.inputs, j.Outputs, j.outputs
	if up {
		near, nearNodes, far, farNodes = far, farNodes, near, nearNodes
	}
	i := slices.IndexFunc(near, func(d JobDataset) bool { return DatasetID(j.Herd, d.URI) == dataset })
	if i < 0 { // a newer definition of the job does not have the dataset
		return nil
	}
	nearNodes[near[i].URI] = node
	from, to := directed(j.node, node, up)
	w.edge(from, to, near[i].Rows)
	for _, d := range far {
		if len(w.out.Nodes) >= maxNodes {
			w.out.Truncated = true
			return nil
		}
		name := DatasetID(j.Herd, d.URI)
		next := w.named(name, d.Rows)
		farNodes[d.URI] = next
		from, to := directed(next, j.node, up)
		w.edge(from, to, d.Rows)
		if err := w.across(next, name, up, depth, true); err != nil {
			return err
		}
	}
	return nil
}

// named adds the node of a dataset that is known only by its name, and returns its id.
func (w *walk) named(dataset string, rows int64) string {
	id := "dataset:" + dataset
	if !w.nodes[id] {
		w.nodes[id] = true
		w.out.Nodes = append(w.out.Nodes, &apiv1.LineageNode{Id: id, Kind: KindDataset, Name: dataset, Rows: rows})
	}
	return id
}

// joinSame joins the nodes that stand for one dataset. A node without a digest gives way to a node of the same name that
// has one. Other pairs get an edge.
func (w *walk) joinSame() {
	if len(w.same) == 0 {
		return
	}
	nodes := map[string]*apiv1.LineageNode{}
	for _, n := range w.out.Nodes {
		nodes[n.Id] = n
	}
	for _, pair := range w.same {
		plain, exact := nodes[pair[0]], nodes[pair[1]]
		if plain.DataDigest != "" {
			plain, exact = exact, plain
		}
		if plain.Name == exact.Name && plain.DataDigest == "" && w.merged[plain.Id] == "" {
			w.merged[plain.Id] = exact.Id
		}
	}
	edges := w.out.Edges
	w.out.Edges, w.edges = nil, map[[2]string]bool{}
	for _, e := range edges {
		w.edge(w.kept(e.From), w.kept(e.To), e.Rows)
	}
	for _, pair := range w.same {
		if from, to := w.kept(pair[0]), w.kept(pair[1]); from != to {
			w.edge(from, to, cmp.Or(nodes[from].Rows, nodes[to].Rows))
		}
	}
	w.out.Nodes = slices.DeleteFunc(w.out.Nodes, func(n *apiv1.LineageNode) bool { return w.merged[n.Id] != "" })
}

// kept returns the node that stands for a node after joinSame.
func (w *walk) kept(id string) string { return cmp.Or(w.merged[id], id) }

// addJobs adds the columns of other tools' jobs, and joins the columns of nodes that stand for one dataset.
func (w *walk) addJobs(g *columnGraph) {
	keys := slices.Sorted(maps.Keys(w.jobs))
	for _, key := range keys {
		j := w.jobs[key]
		for _, d := range j.Inputs {
			id := w.kept(j.inputs[d.URI])
			g.names[id] = appendNew(appendNew(g.names[id], d.Columns...), j.reads(d.URI)...)
		}
		for _, d := range j.Outputs {
			id := w.kept(j.outputs[d.URI])
			g.names[id] = appendNew(appendNew(g.names[id], d.Columns...), slices.Sorted(maps.Keys(d.From))...)
		}
	}
	for _, pair := range w.same {
		from, to := w.kept(pair[0]), w.kept(pair[1])
		if from == to {
			continue
		}
		for _, p := range [][2]string{{from, to}, {to, from}} {
			if g.nodes[p[0]].Run == "" { // no run has said which columns it has
				g.names[p[0]] = appendNew(g.names[p[0]], g.names[p[1]]...)
			}
		}
	}
	for _, pair := range w.same {
		g.linkByName(w.kept(pair[0]), w.kept(pair[1]))
	}
	for _, key := range keys {
		for i := range w.jobs[key].Outputs {
			w.linkOutput(g, w.jobs[key], &w.jobs[key].Outputs[i])
		}
	}
}

func (w *walk) linkOutput(g *columnGraph, j *jobInGraph, out *JobDataset) {
	if j.outputs[out.URI] == "" {
		return
	}
	id := w.kept(j.outputs[out.URI])
	for _, name := range g.names[id] {
		step := column{j.node, name}
		if len(j.Outputs) > 1 {
			step.name += " of " + out.URI
		}
		from, known := out.From[name]
		g.unknown[step] = !known
		g.link(step, column{id, name})
		for _, c := range from {
			g.link(column{w.kept(j.inputs[c.URI]), c.Name}, step)
		}
		if len(out.From) > 0 {
			continue
		}
		for _, in := range j.Inputs {
			node := w.kept(j.inputs[in.URI])
			for _, name := range g.names[node] {
				g.link(column{node, name}, step)
			}
		}
	}
}
