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
	"github.com/runink/runink/internal/slicesx"
)

// Record builds the lineage record of a run that is about to be committed. Sources and sinks become dataset nodes,
// and all other blocks become step nodes.
func Record(o runs.Outcome) (json.RawMessage, error) {
	rec := governance.Record{Run: o.Spec.ID, Herd: o.Spec.Herd, Name: o.Spec.Name, Code: o.Plan.CodeDigest, Time: o.Ended.UTC()}
	nodeIndex := map[string]int{}
	for _, b := range governance.Blocks(o.Plan) {
		c := o.Counts[b.Name]
		n := governance.Node{Kind: governance.KindStep, Name: b.Name, Rows: c.Out, Rejected: c.Rejected}
		schema := b.Out
		if b.Contract != "" {
			schema = b.Contract
		}
		switch b.Kind {
		case plan.KindSource:
			for _, in := range o.Spec.ConnectorSources {
				if in.Block == b.Name {
					n.Kind, n.Name, n.Snapshot = governance.KindDataset, in.URI, c.Snapshot
				}
			}
			for _, in := range o.Spec.TableReads {
				if in.Block == b.Name {
					n.Kind, n.Name, n.Snapshot, n.Writers = governance.KindDataset, in.URI(), in.Snapshot(), o.Writers[b.Name]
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
		case plan.KindStep:
			n.System = systemOf(o, b)
		}
		if s, ok := o.Plan.Schemas[schema]; ok {
			n.Contract, n.Schema = s.Name, s.Digest
		}
		nodeIndex[b.Name] = len(rec.Nodes)
		rec.Nodes = append(rec.Nodes, n)
	}
	rec.Edges = lineageEdges(o.Plan.Edges, o.Counts, nodeIndex)
	return json.Marshal(rec)
}

// systemOf returns the name and version of the system that a step ran in, or "".
func systemOf(o runs.Outcome, b *plan.Block) string {
	if !b.IsExternal() {
		return ""
	}
	for _, planned := range o.Plan.Slices {
		if sl := o.Spec.Slice(planned.Name); sl != nil && sl.System != nil && slices.Contains(planned.Blocks, b.Name) {
			return b.Step.External.System + "@" + sl.System.Digest
		}
	}
	return ""
}

// lineageEdges returns the plan edges that carried rows, with row counts as far as they are known. nodeIndex maps
// block names to node indexes. Rows are counted per block rather than per edge, so the counts are derived as
// follows:
//
//   - A dead-letter edge gets its producer's count of rejected rows. The edge is omitted if that count is 0.
//   - If an edge is its consumer's only input, it gets the number of rows that the consumer read. The edge is kept
//     even with zero rows, because an empty result is still derived from its inputs.
//   - Any other edge gets its producer's output count, which is an upper bound. The edge is omitted if that count is
//     0.
func lineageEdges(edges []plan.Edge, counts map[string]model.Count, nodeIndex map[string]int) []governance.Edge {
	edges = slicesx.Without(edges, func(e plan.Edge) bool { return e.IsExtraCopy() }) // the counts already cover all parallel copies
	inputCount := map[string]int{}
	for _, e := range edges {
		if !e.CarriesDeadLetters() {
			inputCount[e.To]++
		}
	}
	var out []governance.Edge
	index := map[[2]int]int{}
	for _, e := range edges {
		var rows int64
		switch {
		case e.CarriesDeadLetters():
			rows = rejectedBy(edges, e, counts[e.From].Rejected)
		case inputCount[e.To] == 1:
			rows = counts[e.To].In
		default:
			rows = counts[e.From].Out
		}
		if rows == 0 && (e.CarriesDeadLetters() || inputCount[e.To] > 1) {
			continue
		}
		k := [2]int{nodeIndex[e.From], nodeIndex[e.To]}
		if i, ok := index[k]; ok { // two ports of one block write to the same file
			out[i].Rows += rows
			continue
		}
		index[k] = len(out)
		out = append(out, governance.Edge{From: k[0], To: k[1], Rows: rows})
	}
	return out
}

// rejectedBy returns the number of rows that left a block through the port of edge e. rejected holds the block's
// rejected rows by kind. Late and unmatched rows leave through the port with that name if it is connected, and
// through the "rejected" port otherwise.
func rejectedBy(edges []plan.Edge, e plan.Edge, rejected map[string]int64) int64 {
	var n int64
	for kind, rows := range rejected {
		hasOwnPort := slices.ContainsFunc(edges, func(o plan.Edge) bool { return o.From == e.From && o.Port == kind })
		if e.Port == kind || e.Port == "rejected" && !hasOwnPort {
			n += rows
		}
	}
	return n
}

// Store saves a record in the Raft entry that commits its run.
func Store(tx *barn.Tx, _ barn.Meta, record json.RawMessage) error {
	var r governance.Record
	if err := json.Unmarshal(record, &r); err != nil {
		return errs.E(errs.Corrupt, "decode lineage", "%w", err)
	}
	return governance.Store(tx, r)
}
