package runtime

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/edge"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/exchange"
)

const (
	// linkTimeout is edge.Options.Timeout between nodes, before the time scale is applied.
	linkTimeout = 20 * time.Second
	// The channels into one slice share receiveWindow, but one channel gets at most half of it. That half covers the
	// bandwidth-delay product of 10 Gbit/s at 3 ms.
	receiveWindow = 8 << 20
	minWindow     = 32 << 10
	// The links of a process share sendQueue, but one link gets at most a quarter of it.
	sendQueue = 4 << 20
)

// links holds the running links of a process.
type links struct {
	listener edge.Listener // nil if no peer connects from another node
	stop     context.CancelCauseFunc
	wg       sync.WaitGroup
}

// close ends the links after all slices of the process have succeeded.
func (l *links) close(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { l.stop(context.Cause(ctx)) })()
	l.wg.Wait()
	err := context.Cause(ctx) // a link that fails cancels ctx
	if l.listener != nil {
		err, l.listener = errors.Join(err, l.listener.Close()), nil
	}
	l.stop(nil)
	return err
}

// abort closes the links abruptly, so that the peers fail immediately instead of timing out.
func (l *links) abort() {
	l.stop(errs.E(errs.Unavailable, "exchange rows", "the slice has failed"))
	_ = l.close(context.Background()) // the slice has already reported its failure
}

// openLinks gives the jobs the ends of their channels, and connects to the other processes in the background. It
// calls fail if a link fails. The links outlive ctx, so that the slice can report a failure before its peers notice.
func (s *slice) openLinks(ctx context.Context, fail context.CancelCauseFunc, jobs []engine.Job) (*links, error) {
	l := &links{}
	ctx, l.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	all, linkTo := make([]*edge.Link, len(s.spec.Edges)), map[string]*edge.Link{}
	for i, e := range s.spec.Edges {
		opt := edge.Options{Peer: e.Peer, Pauses: s.pauses, QueueBytes: sendQueue / max(len(all), 4)}
		if e.Address != "" {
			opt.Pack, opt.Timeout = true, s.spec.TimeScale.Apply(linkTimeout)
		}
		all[i] = edge.NewLink(opt)
		for _, name := range e.Members {
			linkTo[name] = all[i]
		}
	}
	if err := s.addChannels(jobs, linkTo); err != nil {
		return l, err
	}
	var err error
	if l.listener, err = s.listenForLinks(ctx); err != nil {
		return l, err
	}
	for i, e := range s.spec.Edges {
		l.wg.Go(func() {
			c, err := s.connect(ctx, l.listener, e)
			if err == nil {
				err = all[i].Run(ctx, c)
			}
			if err != nil {
				fail(err)
			}
		})
	}
	return l, nil
}

// addChannels adds the channels of the jobs to their Send and Receive. A channel between two of the jobs is a pipe.
// Any other channel uses the link that linkTo has for the slice at its other end.
func (s *slice) addChannels(jobs []engine.Job, linkTo map[string]*edge.Link) error {
	p, own, incoming := s.plan, map[string]*engine.Job{}, map[string]int{} // incoming counts the channels into each slice
	for i := range jobs {
		own[jobs[i].Slice] = &jobs[i]
	}
	for i := range p.Edges {
		if e := &p.Edges[i]; e.Remote {
			producers := len(p.SlicesOf(e.From))
			for _, name := range p.SlicesOf(e.To) {
				incoming[name] += producers
			}
		}
	}
	for i := range p.Edges {
		e := &p.Edges[i]
		if !e.Remote {
			continue
		}
		producers, consumers := p.SlicesOf(e.From), p.SlicesOf(e.To)
		for c := range p.Channels(e) {
			from, to := producers[c.Copy], consumers[c.ToCopy]
			switch producer, consumer := own[from], own[to]; {
			case producer != nil && consumer != nil:
				pipe := exchange.NewPipe()
				producer.Send[c.ID], consumer.Receive[c.ID] = pipe, pipe
			case producer != nil && linkTo[to] != nil:
				producer.Send[c.ID] = linkTo[to].Sender(c.ID)
			case consumer != nil && linkTo[from] != nil:
				consumer.Receive[c.ID] = linkTo[from].Receiver(c.ID, max(receiveWindow/max(incoming[to], 2), minWindow))
			case producer != nil || consumer != nil:
				return errs.E(errs.Invalid, "open links", "the node gave no link for the rows from slice %s to slice %s", from, to)
			}
		}
	}
	return nil
}

// listenForLinks listens for the processes on other nodes that connect to this one. It returns nil if there are none.
func (s *slice) listenForLinks(ctx context.Context) (edge.Listener, error) {
	var peers []string
	addr := ""
	for _, e := range s.spec.Edges {
		if e.Address != "" && (s.cfg.Links == nil || s.spec.TLS == nil) {
			return nil, errs.E(errs.Invalid, "open links", "slice %s is on another node, but this slice has no certificate or its binary was built without network support", e.Peer)
		}
		if e.Address != "" && !e.Out {
			addr, peers = e.Address, append(peers, s.peerURI(e))
		}
	}
	if addr == "" {
		return nil, nil
	}
	return s.cfg.Links.Listen(ctx, addr, s.identity(), peers)
}

func (s *slice) peerURI(e slicechan.Edge) string {
	return slicechan.SliceURI(s.spec.Run, e.Peer, s.spec.Epoch)
}

func (s *slice) identity() edge.TLS {
	return edge.TLS{Cert: []byte(s.spec.TLS.Cert), Key: []byte(s.spec.TLS.Key), CA: []byte(s.spec.TLS.CA)}
}

// connect returns the connection of a link. Only the end that dials has a timeout. That end is usually upstream, and
// may need a long time to download its inputs before it starts.
func (s *slice) connect(ctx context.Context, listener edge.Listener, e slicechan.Edge) (edge.Conn, error) {
	switch {
	case e.Address == "":
		return inheritSocket(e)
	case !e.Out:
		return listener.Accept(ctx, s.peerURI(e))
	}
	ctx, cancel := s.pauses.WithTimeout(ctx, s.spec.TimeScale.Apply(connectTimeout))
	defer cancel()
	return s.cfg.Links.Dial(ctx, e.Address, s.identity(), s.peerURI(e))
}

// inheritSocket returns the connection to another process on this node.
func inheritSocket(e slicechan.Edge) (net.Conn, error) {
	f, err := inherit(e.FD, "edge")
	if err != nil {
		return nil, err
	}
	c, err := net.FileConn(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, errs.E(errs.Invalid, "open edge", "edge %d: descriptor %d: %w", e.ID, e.FD, err)
	}
	return c, nil
}
