package workload

import (
	"bytes"
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slicechan"
)

// RoleOf returns the slice's role in a batch run that can scale, or "".
func RoleOf(assignment *apiv1.SliceAssignment) slicechan.Role {
	return slicechan.Role(assignment.GetScaling().GetRole())
}

// SharesTasks reports whether the slice is a coordinator, a home or a worker.
func SharesTasks(assignment *apiv1.SliceAssignment) bool {
	role := RoleOf(assignment)
	return role != "" && role != slicechan.RoleFirst
}

// PlanSlice returns the slice's name in the plan.
func PlanSlice(assignment *apiv1.SliceAssignment) string {
	return cmp.Or(assignment.GetScaling().GetHome(), assignment.GetKey().GetSlice())
}

// Peers is the part of a coordinator's or worker's assignment that changes while the slice runs.
type Peers struct {
	Addresses []byte           `json:"addresses"` // as in SliceScaling.peers
	Workers   []slicechan.Peer `json:"workers,omitempty"`
}

// Has reports whether an address belongs to one of the peers.
func (p *Peers) Has(address netip.Addr) bool {
	wanted := address.As16()
	for b := range slices.Chunk(p.Addresses, len(wanted)) {
		if bytes.Equal(b, wanted[:]) {
			return true
		}
	}
	return false
}

// PeersOf returns the peers of a coordinator or worker, and nil for any other slice.
func PeersOf(assignment *apiv1.SliceAssignment) *Peers {
	if !SharesTasks(assignment) {
		return nil
	}
	peers := &Peers{Addresses: assignment.Scaling.Peers}
	for _, w := range assignment.Scaling.Workers {
		peers.Workers = append(peers.Workers, PeerAt(w.Slice, w.Epoch, w.Address))
	}
	return peers
}

// PeerAt describes the attempt that has the given IP address.
func PeerAt(slice string, epoch uint64, address string) slicechan.Peer {
	return slicechan.Peer{Slice: slice, Epoch: epoch, Address: net.JoinHostPort(address, strconv.Itoa(nodecfg.PortEdge))}
}
