package migrate

import (
	"slices"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// IsPairwise reports whether an assignment has a connection for each edge of its plan, instead of a link for each
// peer. The control plane assigns plans of versions 1 to 3 in that form, because the programs in their bundles need it.
func IsPairwise(a *apiv1.SliceAssignment) bool {
	return len(a.Edges) > 0 && len(a.Edges[0].PeerMembers) == 0
}

// Links returns a copy of a pairwise assignment for the built-in engine. The link to a peer takes the place of the first
// edge between the two slices. Both ends list the edges in the plan's order, so they choose the same one.
func Links(a *apiv1.SliceAssignment) *apiv1.SliceAssignment {
	linked := proto.CloneOf(a)
	edges := linked.Edges
	linked.Edges = nil
	for _, e := range edges {
		if !slices.ContainsFunc(linked.Edges, func(link *apiv1.EdgeEnd) bool { return link.PeerSlice == e.PeerSlice }) {
			e.PeerMembers = []string{e.PeerSlice}
			linked.Edges = append(linked.Edges, e)
		}
	}
	return linked
}
