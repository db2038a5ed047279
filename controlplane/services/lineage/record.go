package lineage

import (
	"encoding/json"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/openlineage"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Record makes the record of a run that is about to be committed: sources and sinks are
// datasets, everything else a step.
func Record(o runs.Outcome) (json.RawMessage, error) {
	rec := governance.Record{Run: o.Spec.ID, Herd: o.Spec.Herd, Name: o.Spec.Name, Code: o.Plan.CodeDigest, Time: o.Ended.UTC()}
	at := map[string]int{}
	for _, b := range governance.Blocks(o.Plan) {
		c := o.Counts[b.Name]
		n := governance.Node{Kind: governance.KindStep, Name: b.Name, Rows: c.Out, Rejected: c.Rejected}
		schema := b.Out
		if b.Contract != "" {
			schema = b.Contract
		}
		switch b.Kind {
		case plan.KindSource:
			for _, in := range o.Spec.Connected {
				if in.Block == b.Name {
					n.Kind, n.Name = governance.KindDataset, in.URI
				}
			}
			for _, in := range o.Spec.Inputs {
				if in.Block == b.Name {
					n.Kind, n.Name, n.Digest = governance.KindDataset, in.URI, in.Digest
				}
			}
		case plan.KindSink, plan.KindDLQ:
			for _, s := range o.Spec.Sinks {
				if s.Block == b.Name {
					n.Kind, n.Name, n.Written = governance.KindDataset, s.URI, true
					if o.Spec.Stream == nil {
						n.Rows, n.Digest = openlineage.ContentOf(o.Parts, b.Name)
					}
				}
			}
			if schema == "" && len(b.In) > 0 {
				schema = b.In[0]
			}
		case plan.KindDiscard:
			n.Rows = c.In
		}
		if s, ok := o.Plan.Schemas[schema]; ok {
			n.Contract, n.Schema = s.Name, s.Digest
		}
		at[b.Name] = len(rec.Nodes)
		rec.Nodes = append(rec.Nodes, n)
	}
	rec.Edges = lineageEdges(o.Plan.Edges, o.Counts, at)
	return json.Marshal(rec)
}

// lineageEdges are the edges of the plan that rows went along, with their number as far as it
// is known; at is the node of a block. Counts are per block, not per edge, so:
//
//   - an edge of rejects carried what its producer rejected, and none if it rejected nothing;
//   - an edge that is its reader's only one carried what the reader read. It stands without
//     a row, too: an empty result was still made of what is above it;
//   - another carried its producer's output at most, and is none if that made no row.
func lineageEdges(edges []plan.Edge, counts map[string]model.Count, at map[string]int) []governance.Edge {
	edges = slices.DeleteFunc(slices.Clone(edges), func(e plan.Edge) bool { return e.Repeats() }) // the counts are of all copies
	into := map[string]int{}
	for _, e := range edges {
		if !e.Letters() {
			into[e.To]++
		}
	}
	var out []governance.Edge
	index := map[[2]int]int{}
	for _, e := range edges {
		var rows int64
		switch {
		case e.Letters():
			rows = rejectedBy(edges, e, counts[e.From].Rejected)
		case into[e.To] == 1:
			rows = counts[e.To].In
		default:
			rows = counts[e.From].Out
		}
		if rows == 0 && (e.Letters() || into[e.To] > 1) {
			continue
		}
		k := [2]int{at[e.From], at[e.To]}
		if i, ok := index[k]; ok { // two ports of a block into one file
			out[i].Rows += rows
			continue
		}
		index[k] = len(out)
		out = append(out, governance.Edge{From: k[0], To: k[1], Rows: rows})
	}
	return out
}

// rejectedBy is how many rows a port of a block gave away, of what the block rejected by
// kind. Late and unmatched rows leave by the port of their name where it is read, else with
// the others.
func rejectedBy(edges []plan.Edge, e plan.Edge, rejected map[string]int64) int64 {
	var n int64
	for kind, rows := range rejected {
		own := slices.ContainsFunc(edges, func(o plan.Edge) bool { return o.From == e.From && o.Port == kind })
		if e.Port == kind || e.Port == "rejected" && !own {
			n += rows
		}
	}
	return n
}

// Store stores a record in the entry that commits its run.
func Store(tx *barn.Tx, _ barn.Meta, record json.RawMessage) error {
	var r governance.Record
	if err := json.Unmarshal(record, &r); err != nil {
		return errs.E(errs.Corrupt, "decode lineage", "%w", err)
	}
	return governance.Store(tx, r)
}
