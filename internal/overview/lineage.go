package overview

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
)

// stepID identifies a step of the user in one run.
type stepID struct{ run, name string }

func stepOf(n *v1.LineageNode) stepID {
	if n.GetKind() != "step" {
		return stepID{}
	}
	return stepID{n.GetRun(), plan.OwnerOf(n.GetName())}
}

// CollapseLineage returns a copy of a graph in which generated steps, such as the parts of a query, are merged into the
// user's step. A column of a query gets the expressions that compute it, outermost first.
func CollapseLineage(l *v1.LineageResponse) *v1.LineageResponse {
	if l == nil {
		return nil
	}
	l = proto.CloneOf(l)
	nodes := map[string]*v1.LineageNode{}
	owners := map[stepID]*v1.LineageNode{}
	for _, n := range l.Nodes {
		nodes[n.Id] = n
		if step := stepOf(n); step.name == n.Name {
			owners[step] = n
		}
	}
	isPart := func(n *v1.LineageNode) bool { return owners[stepOf(n)] != nil && stepOf(n).name != n.GetName() }
	shownAs := func(id string) string {
		if n := nodes[id]; isPart(n) && n.Column == "" {
			return owners[stepOf(n)].Id
		}
		return id
	}
	for _, n := range l.Nodes {
		if id := shownAs(n.Id); id != n.Id {
			nodes[id].Rejected = addRejected(nodes[id].Rejected, n.Rejected)
		}
	}
	inputs := map[string][]*v1.LineageEdge{}
	for _, e := range l.Edges {
		to := shownAs(e.To)
		inputs[to] = append(inputs[to], e)
	}
	l.Nodes = slices.DeleteFunc(l.Nodes, isPart)
	l.Edges = nil
	for _, n := range l.Nodes {
		// The column of a part may lead to several columns of its query, so each of those searches for its own inputs.
		seen := map[string]bool{}
		edges := map[string]*v1.LineageEdge{}
		var expressions []string
		for queue := slices.Clone(inputs[n.Id]); len(queue) > 0; queue = queue[1:] {
			e := queue[0]
			switch from := shownAs(e.From); {
			case seen[e.From] || from == n.Id:
			case isPart(nodes[from]):
				expressions = append(expressions, strings.Join(strings.Fields(nodes[from].Expression), " "))
				queue = append(queue, inputs[from]...)
			case edges[from] != nil: // Several parts reject rows into one file.
				edges[from].Rows += e.Rows
			default:
				edges[from] = &v1.LineageEdge{From: from, To: n.Id, Rows: e.Rows}
				l.Edges = append(l.Edges, edges[from])
			}
			seen[e.From] = true
		}
		if expressions = slices.DeleteFunc(expressions, func(text string) bool { return text == "" }); len(expressions) > 0 {
			n.Expression = strings.Join(slices.Compact(expressions), "; ")
		}
	}
	return l
}
