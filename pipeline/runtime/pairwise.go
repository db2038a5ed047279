package runtime

import (
	"context"
	"errors"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/edge/pairwise"
	"github.com/runink/runink/pipeline/engine"
)

// pairwiseEdges holds the open edges of a slice of a plan.Plan.Pairwise plan, each of which is a connection.
type pairwiseEdges struct {
	mu       sync.Mutex
	senders  []pairwise.Sender
	conns    []*pairwise.Consumer
	listener pairwise.Listener
}

// abort closes every edge abruptly, so that the peers fail immediately instead of timing out.
func (e *pairwiseEdges) abort() {
	for _, s := range e.senders {
		if a, ok := s.(interface{ Abort() }); ok {
			a.Abort()
		}
	}
	_ = e.close(context.Background()) // the slice has already reported its failure
}

// close closes the receiving ends. The engine has already closed the senders.
func (e *pairwiseEdges) close(context.Context) error {
	var closeErr error
	for _, c := range e.conns {
		closeErr = errors.Join(closeErr, c.Close())
	}
	if e.listener != nil {
		closeErr = errors.Join(closeErr, e.listener.Close())
	}
	return closeErr
}

// openPairwise opens all edges concurrently. Opening them in sequence could deadlock, because a peer may open its edges
// in a different order. On error, it still returns the edges that were opened.
func (s *slice) openPairwise(ctx context.Context, job *engine.Job) (*pairwiseEdges, error) {
	e := &pairwiseEdges{}
	connectCtx, cancel := s.pauses.WithTimeoutCause(ctx, s.spec.TimeScale.Apply(connectTimeout),
		errs.E(errs.Timeout, "open edges", "a peer slice did not connect within %s", s.spec.TimeScale.Apply(connectTimeout)))
	defer cancel()
	var id pairwise.Endpoint
	if s.spec.TLS != nil {
		id = pairwise.Endpoint{Cert: []byte(s.spec.TLS.Cert), Key: []byte(s.spec.TLS.Key), CA: []byte(s.spec.TLS.CA), Pauses: s.pauses}
	}
	if err := s.listen(ctx, e, job, id); err != nil {
		return e, err
	}
	var wg sync.WaitGroup
	var firstErr error
	for _, se := range s.spec.Edges {
		if !se.Out && se.Address != "" {
			continue
		}
		wg.Go(func() {
			send, recv, err := s.openEdge(ctx, connectCtx, se, id)
			e.mu.Lock()
			defer e.mu.Unlock()
			switch {
			case err != nil:
				if firstErr == nil {
					firstErr = err
				}
				cancel()
			case send != nil:
				e.senders = append(e.senders, send)
				job.Send[se.ID] = send
			default:
				e.conns = append(e.conns, recv)
				job.Receive[se.ID] = recv
			}
		})
	}
	wg.Wait()
	return e, firstErr
}

// hello returns the handshake message that the producer of an edge sends.
func (s *slice) hello(se slicechan.Edge) pairwise.Hello {
	h := pairwise.Hello{Run: s.spec.Run, Edge: se.ID, Epoch: s.spec.Epoch, Slice: se.Peer}
	if se.Out {
		h.Slice = s.spec.Slice
	}
	return h
}

func (s *slice) network(se slicechan.Edge) (pairwise.Network, error) {
	switch {
	case s.cfg.Pairwise == nil:
		return nil, errs.E(errs.Invalid, "open edge", "edge %d goes to another node, but this binary was built without network support", se.ID)
	case s.spec.TLS == nil:
		return nil, errs.E(errs.Invalid, "open edge", "edge %d goes to another node, but the slice has no certificate", se.ID)
	}
	return s.cfg.Pairwise, nil
}

func (s *slice) listen(ctx context.Context, e *pairwiseEdges, job *engine.Job, id pairwise.Endpoint) error {
	var peers []pairwise.Peer
	addr := ""
	for _, se := range s.spec.Edges {
		if se.Out || se.Address == "" {
			continue
		}
		if _, err := s.network(se); err != nil {
			return err
		}
		if addr != "" && addr != se.Address {
			return errs.E(errs.Invalid, "open edges", "conflicting listen addresses %s and %s", addr, se.Address)
		}
		addr = se.Address
		peers = append(peers, pairwise.Peer{Hello: s.hello(se), URI: slicechan.SliceURI(s.spec.Run, se.Peer, s.spec.Epoch)})
	}
	if addr == "" {
		return nil
	}
	l, err := s.cfg.Pairwise.Listen(ctx, addr, id, peers)
	if err != nil {
		return err
	}
	e.listener = l
	for _, p := range peers {
		job.Receive[p.Hello.Edge] = l.Receiver(p.Hello.Edge)
	}
	return nil
}

func (s *slice) openEdge(ctx, connectCtx context.Context, se slicechan.Edge, id pairwise.Endpoint) (pairwise.Sender, *pairwise.Consumer, error) {
	if se.Address != "" {
		n, err := s.network(se)
		if err != nil {
			return nil, nil, err
		}
		peer := slicechan.SliceURI(s.spec.Run, se.Peer, s.spec.Epoch)
		send, err := n.Dial(ctx, connectCtx, se.Address, id, s.hello(se), peer)
		return send, nil, err
	}
	c, err := inheritSocket(se)
	if err != nil {
		return nil, nil, err
	}
	if se.Out {
		p, err := pairwise.Open(ctx, connectCtx, c, s.hello(se))
		if err != nil {
			return nil, nil, err
		}
		return p, nil, nil
	}
	r, err := pairwise.Accept(connectCtx, c, s.hello(se))
	return nil, r, err
}
