package pipeline

import (
	"context"
	"net"
	"os"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/pushrelay"
)

// threadsPerConnectionLimit is the number of threads for which a slice's limit on connections is enough. Each thread
// may have a connector of its own.
const threadsPerConnectionLimit = 32

// openEgressSocket creates the socket on which the slice's connectors or steps request outbound connections, and serves it
// until the slice exits. It returns the slice's end of the socket.
//
// The connections close when this agent exits. A slice that loses a connection fails, and its region is retried.
func (t pipelineSlice) openEgressSocket(assignment *apiv1.SliceAssignment) (*os.File, error) {
	node, slice, err := egress.Pair()
	if err != nil {
		return nil, err
	}
	d := &egress.Dialer{Herd: assignment.Herd, Hosts: assignment.Egress.Hosts, IsInternal: t.node.ClusterAddressMatcher(), Relay: t.runner.Relay}
	d.LookupInternal = t.node.IsUnlistedPeer
	for _, r := range assignment.Egress.Allowed {
		d.Rules = append(d.Rules, egress.Rule(r))
	}
	dialLLM := t.llmDialer(assignment.Key, *d)
	d.DialLocal = func(ctx context.Context, address string) (net.Conn, bool, error) {
		if source, ok := pushrelay.NameOf(address); ok {
			c, err := t.dialPush(ctx, assignment.Key, source)
			return c, true, err
		}
		return dialLLM(ctx, address)
	}
	shares := max(len(assignment.Members), int((engineCPU(assignment)-1)/1000/threadsPerConnectionLimit)+1)
	t.node.Go(func() {
		egress.Serve(t.node.Context(), node, d, shares, func(err error) { t.Log().Warn("connection refused", "err", err) })
	})
	return slice, nil
}
