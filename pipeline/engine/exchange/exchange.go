package exchange

import (
	"context"
	"sync"

	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// Sender is the producing end of an edge. Send takes ownership of the frame, and blocks while the reader is falling
// behind. Close flushes the edge: when it returns nil, the peer has received every frame.
type Sender interface {
	Send(ctx context.Context, f []byte) error
	Close(ctx context.Context) error
}

// Receiver is the consuming end of an edge. Recv returns io.EOF after the last frame.
type Receiver interface {
	Recv(ctx context.Context) ([]byte, error)
}

// Config describes the slice whose edges an Exchange serves.
type Config struct {
	Slice *planner.Slice
	// Run and Epoch are carried by every frame, for fencing.
	Run     string
	Epoch   uint64
	Workers int
	Scratch scratch.Space // spill space for spools; nil means memory
	Layouts *files.LayoutTable
	Names   *files.NameTable
}

// Exchange holds the edges of one slice that carry frames. Add all edges first, then call Start.
type Exchange struct {
	Config
	// blockNumber maps each source's name to its number in the plan. The receiving slice uses the number to name the
	// source of a rejected row. A frame's Split field is source<<16 + split.
	blockNumber map[string]int
	stores      recordStores

	incoming []*Inbound  // edges from other slices
	outgoing []*Outbound // edges to other slices
	spools   []*spool    // edges within the slice
}

// New returns an Exchange without edges.
func New(cfg Config) *Exchange {
	x, p := &Exchange{Config: cfg, blockNumber: map[string]int{}}, cfg.Slice.Plan
	for i := range p.Blocks {
		x.blockNumber[p.Blocks[i].Name] = p.BlockNumber(i)
	}
	return x
}

// AddStore registers a record store, and returns the number that identifies it in vector.Origins.Store.
func (x *Exchange) AddStore(store RecordStore) int { return x.stores.add(store) }

// AddOutgoing adds an edge to another slice.
func (x *Exchange) AddOutgoing(e *planner.Edge, to Sender) *Outbound {
	o := x.newOutbound(e, to, x.codec(e, nil))
	if to, ok := to.(duplexSender); ok && e.NeedsOriginal && !x.Slice.Unbounded(e) {
		o.recordServer = newRecordServer(to, o.base)
	}
	x.outgoing = append(x.outgoing, o)
	return o
}

// AddIncoming adds an edge from another slice.
func (x *Exchange) AddIncoming(e *planner.Edge, from Receiver) *Inbound {
	in := &Inbound{x: x, e: e, from: from, codec: x.codec(e, nil)}
	if !x.Slice.Unbounded(e) {
		in.spool = newSpool(x.Scratch)
	}
	x.incoming = append(x.incoming, in)
	return in
}

// AddSpooled adds an edge between two stages of the slice, and returns its two ends. Its frames contain only the
// columns in use.
func (x *Exchange) AddSpooled(e *planner.Edge) (*Outbound, *Inbound) {
	s, codec := newSpool(x.Scratch), x.codec(e, e.Use)
	x.spools = append(x.spools, s)
	o := x.newOutbound(e, s, codec)
	o.spooled = true
	return o, &Inbound{x: x, e: e, spool: s, codec: codec}
}

func (x *Exchange) newOutbound(e *planner.Edge, to Sender, codec vector.Codec) *Outbound {
	base := frame.Header{Epoch: x.Epoch, Run: frame.RunHash(x.Run), Edge: uint32(e.ID)}
	return &Outbound{x: x, e: e, to: to, codec: codec, hash: x.schemaHash(e), base: base, layouts: x.Layouts}
}

func (x *Exchange) codec(e *planner.Edge, use []bool) vector.Codec {
	return vector.NewCodec(x.Slice.Plan.Schemas[e.Schema].Fields, use)
}

// offsetType returns the type of a frame's offsets. They include their lines (see vector.Batch.Detach), unless the peer may
// be a node of release 0.5.
func (x *Exchange) offsetType(h frame.Header) vector.Type {
	return vector.Type{Width: 8, Wide: h.Flags&frame.HasRaw != 0 && x.Slice.Plan.Version >= 6}
}

func (x *Exchange) schemaHash(e *planner.Edge) uint64 {
	return SchemaHash(new(x.Slice.Plan.Schemas[e.Schema]))
}

// memorySharer is a Sender that shares a memory budget with other edges. Share tells it the number of those edges,
// so that it can shrink its queue.
type memorySharer interface{ Share(edges int) }

// Start starts the goroutines that serve the bounded edges from and to other slices. They stop when ctx is done, and
// call fail if they encounter an error.
func (x *Exchange) Start(ctx context.Context, wg *sync.WaitGroup, fail func(error)) {
	start := func(do func() error) {
		wg.Go(func() {
			if err := do(); err != nil {
				fail(err)
			}
		})
	}
	for _, o := range x.outgoing {
		if to, ok := o.to.(memorySharer); ok {
			to.Share(len(x.outgoing))
		}
	}
	for _, in := range x.incoming {
		if in.spool == nil {
			continue
		}
		in.spool.Share(len(x.incoming))
		if duplex, ok := in.from.(duplexReceiver); ok && in.e.NeedsOriginal {
			in.client = x.newRecordClient(ctx, duplex)
			start(func() error { return in.client.forward(ctx, in.spool) })
		}
		start(func() error { return in.receive(ctx) })
	}
	for _, o := range x.outgoing {
		if o.recordServer != nil {
			start(func() error { return o.serveRecords(ctx, fail) })
		}
	}
}

// FinishLookups is called after the slice has processed all its rows. It waits until the downstream slices have
// stopped requesting original records from this slice. It then tells the upstream slices that this slice will
// request no more records from them. This cannot deadlock, because the slices of a plan form no cycle.
func (x *Exchange) FinishLookups(ctx context.Context) error {
	for _, o := range x.outgoing {
		if o.recordServer != nil && o.recordServer.active {
			select {
			case <-o.recordServer.ended:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
	for _, in := range x.incoming {
		if in.client == nil {
			continue
		}
		if err := in.client.release(ctx); err != nil {
			return err
		}
	}
	return nil
}

// ResetSpools empties the edges within the slice, so that its bounded stages can run again.
func (x *Exchange) ResetSpools() {
	for _, s := range x.spools {
		s.reset()
	}
}

// Release closes all spill files. The goroutines of Start must have exited.
func (x *Exchange) Release() {
	for _, s := range x.spools {
		s.release()
	}
	for _, in := range x.incoming {
		if in.spool != nil {
			in.spool.release()
		}
	}
}
