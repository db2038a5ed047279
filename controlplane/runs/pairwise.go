package runs

import (
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// pairwiseEdgesOf is linksOf for a run that is not model.Spec.Linked, in which every edge is a connection.
// The programs in bundles of plan versions 1 to 3 need that form. For the built-in engine, the agent applies migrate.Links.
func pairwiseEdgesOf(tables *model.Cache, v barn.View, spec *model.Spec, slice string) (ends []*apiv1.EdgeEnd, err error) {
	for _, e := range spec.Edges {
		peer, outgoing := "", false
		switch slice {
		case e.From:
			peer, outgoing = e.To, true
		case e.To:
			peer = e.From
		default:
			continue
		}
		ps, _, err := tables.Slice(v, spec.ID, peer)
		if err != nil {
			return nil, err
		}
		ends = append(ends, &apiv1.EdgeEnd{Id: int32(e.ID), Out: outgoing, PeerSlice: peer, PeerNode: ps.Node, PeerAddress: ps.Address})
	}
	return ends, nil
}
