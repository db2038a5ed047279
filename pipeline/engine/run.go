package engine

import (
	"cmp"
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/running"
	"github.com/runink/runink/internal/seal"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/sdk/frame"
)

// Job is one slice to run and everything it may touch.
type Job struct {
	Plan  *plan.Plan
	Slice string
	Run   string // run id, part of the fence of frames
	Epoch uint64

	Table *Table
	Env   *Env

	// Workers is the number of goroutines that carry chunks; 0 is GOMAXPROCS. It never
	// changes the result.
	Workers int
	// Memory bounds what a join's right side may hold, in bytes, and says when sorts and
	// aggregates use the disk; 0 is no bound for the one and a default for the others.
	Memory int64
	// Scratch takes rows and groups past their part of Memory, and frames that wait. Nil: there is
	// no disk, and they stay in memory.
	Scratch scratch.Space

	// Note is told once what was found about a source's file that differs from the plain case;
	// nil is allowed.
	Note func(source, what string)

	// Quiet keeps what was said of a row that fails the run out of the error, where it quotes
	// the row: the error leaves the slice unsealed.
	Quiet bool
	// Seal makes what seals the original bytes of rejected rows, at the first such row; nil
	// leaves them in clear. Workers call it concurrently.
	Seal func() (*seal.RowSealer, error)

	// Running is where Go steps are noted while they run; nil: nowhere.
	Running *running.Notes

	// Files are the names of the sources' files, by block, for messages. Without one a message
	// names the block.
	Files map[string]string

	// Datasets are the URIs of what sources read, by block. Without one, the plan says it.
	Datasets map[string]string

	// Mask has every sink mask its pii columns, as if it said so itself.
	Mask bool

	// NoDigests leaves Part.Digest empty, where nobody compares the parts with it.
	NoDigests bool

	Inputs  map[string]Source    // by source block
	Outputs map[string]io.Writer // by sink and dlq block
	Send    map[int]Sender       // by plan edge, for edges to other slices
	Receive map[int]Receiver     // by plan edge, for edges from other slices
}

// Outcome is what a slice that ended well has made.
type Outcome struct {
	Counts map[string]Count
	Parts  []Part // one for each sink and dlq of the slice, in plan order
}

// Run is a prepared slice. Counts may be called while it runs.
type Run struct {
	job    Job
	g      *graph
	table  *Table
	exits  []exit
	builds map[string]Build
	totals map[string]Total
	types  map[string]Type // what a block emits

	// By edge: projections at its two ends, with the types they make.
	sendProj, readProj []Projector
	edgeType, readType []Type
	keys               []KeyHasher // by edge to a step that counts keys

	masks []Projector // by block; nil for one that masks nothing

	blockNumber map[string]int // index in the whole plan
	piece       int            // rows that go through the steps at once

	spools  map[*edge]*spool // edges from other slices
	files   sourceFiles
	layouts layouts
	counts  counters
}

// New prepares a slice: it checks that the table, inputs, outputs and edges are complete
// and fit, and writes the headers of outputs. Nothing is read yet.
func New(job Job) (*Run, error) {
	g, err := newGraph(job.Plan, job.Slice)
	if err != nil {
		return nil, err
	}
	if job.Workers <= 0 {
		job.Workers = runtime.GOMAXPROCS(0)
	}
	if slices.ContainsFunc(g.blocks, func(b *block) bool { return b.Asks() }) {
		job.Workers = max(job.Workers, askingWorkers)
	}
	r := &Run{
		job: job, g: g, table: job.Table,
		blockNumber: map[string]int{}, builds: map[string]Build{}, totals: map[string]Total{}, types: map[string]Type{}, spools: map[*edge]*spool{},
		sendProj: make([]Projector, len(g.edges)), readProj: make([]Projector, len(g.edges)),
		edgeType: make([]Type, len(g.edges)), readType: make([]Type, len(g.edges)), masks: make([]Projector, len(g.blocks)),
		keys: make([]KeyHasher, len(g.edges)),
	}
	for i := range job.Plan.Blocks {
		r.blockNumber[job.Plan.Blocks[i].Name] = job.Plan.Number(i)
	}
	for _, b := range g.blocks {
		r.counts.names = append(r.counts.names, b.Name)
		r.counts.rules = append(r.counts.rules, b.Quality)
		if err := cmp.Or(r.checkBlock(b), r.checkMeasures(b)); err != nil {
			return nil, r.blockError(b, err)
		}
	}
	r.counts.sums = make([]delta, len(g.blocks))
	r.piece = g.piece()
	for _, e := range g.edges {
		if err := r.bindEdge(e); err != nil {
			return nil, err
		}
	}
	if err := r.makeExits(); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *Run) checkBlock(b *block) error {
	switch b.Kind {
	case plan.KindSource:
		if r.table.Sources[b.Name] == nil {
			return errNoStage(b)
		}
		if r.job.Inputs[b.Name] == nil {
			return errNoWriter("input", b.Name)
		}
		r.types[b.Name] = r.table.Sources[b.Name].Type()
	case plan.KindStep:
		s := r.table.Steps[b.Name]
		if s == nil {
			return errNoStage(b)
		}
		r.types[b.Name] = s.Out()
		switch s := s.(type) {
		case Joiner:
			r.builds[b.Name] = s.Build(r.room())
		case Aggregator:
			r.totals[b.Name] = s.Total(r.room())
		case asker:
			return s.open()
		case Stage, countKeys:
		default:
			return errs.E(errs.Unimplemented, "prepare slice", "step of type %T", s)
		}
	case plan.KindSink:
		if r.table.Sinks[b.Name] == nil {
			return errNoStage(b)
		}
		return r.bindMask(b)
	}
	return nil
}

// room is what a step may take that holds rows. Where there is a disk, such steps share the memory.
func (r *Run) room() Room {
	memory := r.job.Memory
	if r.job.Scratch != nil {
		memory /= max(1, int64(r.g.holders()))
	}
	return Room{Scratch: r.job.Scratch, Memory: memory, Workers: r.job.Workers}
}

func errNoStage(b *block) error {
	return errs.E(errs.Internal, "prepare slice", "no stage for %s %q in this binary", b.Kind, b.Name).
		WithHint("the bundle's binary and its plan are of different builds; build again")
}

// bindEdge finds the edge's type and the projections at its ends.
func (r *Run) bindEdge(e *edge) error {
	if e.Schema == "" {
		return nil
	}
	t := r.table.Types[e.Schema]
	if t == nil {
		return errs.E(errs.Internal, "prepare slice", "no type for schema %q", e.Schema)
	}
	r.edgeType[e.idx] = t
	project := func(from, to Type) (Projector, error) {
		if from.Name() == to.Name() {
			return nil, nil
		}
		p := r.table.Projects[[2]string{from.Name(), to.Name()}]
		if p == nil {
			return nil, errs.E(errs.Internal, "prepare slice", "no projection from %q to %q (edge %s to %s)", from.Name(), to.Name(), e.From, e.To)
		}
		return p, nil
	}
	var err error
	if e.from != nil {
		from := r.types[e.From]
		if e.Port == "unmatched" {
			from = r.table.Steps[e.From].In()
		}
		if r.sendProj[e.idx], err = project(from, t); err != nil {
			return err
		}
	}
	if e.to == nil {
		return nil
	}
	if e.to.CountsKeys() {
		return r.bindKeys(e)
	}
	var want Type
	switch e.to.Kind {
	case plan.KindSink:
		want = r.table.Sinks[e.To].Type()
	case plan.KindStep:
		s := r.table.Steps[e.To]
		want = s.In()
		if j, ok := s.(Joiner); ok && e.Input == 1 {
			want = j.Right()
		}
	default:
		return nil
	}
	r.readType[e.idx] = want
	r.readProj[e.idx], err = project(t, want)
	return err
}

func (r *Run) makeExits() error {
	for _, s := range r.g.exits {
		var x exit
		switch {
		case s.late:
			join := r.table.Steps[s.block.Name].(Joiner)
			in := s.block.in[slices.IndexFunc(s.block.in, func(e *edge) bool { return e.Input == 0 })]
			x = &lateExit{
				edgeExit: edgeExit{e: in, typ: join.In(), base: frame.Header{Epoch: r.job.Epoch, Run: frame.RunHash(r.job.Run)}, source: r.blockNumber, layouts: r.sentLayouts()},
				build:    r.builds[s.block.Name],
			}
		case s.edge != nil && s.edge.cut == nil && s.edge.to != nil: // right side of a join
			b := s.edge.to
			x = &buildExit{typ: r.table.Steps[b.Name].(Joiner).Right(), build: r.builds[b.Name]}
		case s.edge != nil:
			h := frame.Header{Epoch: r.job.Epoch, Run: frame.RunHash(r.job.Run), Edge: uint32(s.edge.ID)}
			e := &edgeExit{e: s.edge, typ: r.edgeType[s.edge.idx], base: h, source: r.blockNumber, layouts: r.sentLayouts()}
			if s.edge.cut != nil {
				s.edge.cut.space = cmp.Or(r.job.Scratch, s.edge.cut.space)
				e.to = s.edge.cut
			} else if e.to = r.job.Send[s.edge.ID]; e.to == nil {
				return errNoWriter("outgoing edge", s.edge.From+" to "+s.edge.To)
			}
			x = e
		case s.block.CountsKeys():
			x = r.newKeyExit(s.block)
		case isAggregate(s.block):
			x = &totalExit{agg: r.table.Steps[s.block.Name].(Aggregator), total: r.totals[s.block.Name]}
		default:
			w := r.job.Outputs[s.block.Name]
			if w == nil {
				return errNoWriter("output", s.block.Name)
			}
			enc, err := r.table.Sinks[s.block.Name], error(nil)
			if len(s.block.Files) > 0 {
				enc, err = newManyFiles(r.job.Env, s.block.Block, enc)
			}
			var fx *fileExit
			if err == nil {
				fx, err = newFileExit(s.block.Block, w, enc, r.job.NoDigests)
			}
			if err != nil {
				return r.blockError(s.block, err)
			}
			x = fx
		}
		r.exits = append(r.exits, x)
	}
	for _, e := range r.g.edges {
		if e.from == nil && r.job.Receive[e.ID] == nil {
			return errNoWriter("incoming edge", e.From+" to "+e.To)
		}
	}
	return nil
}

// Counts returns the totals so far.
func (r *Run) Counts() map[string]Count { return r.counts.snapshot() }

// Run runs the slice to its end. It returns when every goroutine it started has ended.
// After an error or a cancelled ctx the outputs are of no use.
func (r *Run) Run(ctx context.Context) (*Outcome, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	for _, e := range r.g.edges {
		if e.from != nil {
			continue
		}
		s := newSpool(r.job.Scratch)
		r.spools[e] = s
		wg.Go(func() {
			if err := r.receive(ctx, e, s); err != nil {
				s.fail(err)
				cancel(err)
			}
		})
	}
	err := r.runTrunks(ctx)
	if err == nil {
		err = eachExit(r, (*fileExit).end)
	}
	if err == nil {
		err = r.countKeys()
	}
	cancel(err)
	wg.Wait()
	for _, s := range r.spools {
		s.release()
	}
	for _, e := range r.g.edges {
		if e.cut != nil {
			e.cut.release()
		}
	}
	for _, x := range r.exits {
		if c, ok := x.(interface{ close() error }); ok {
			err = errors.Join(err, c.close())
		}
	}
	for _, b := range r.builds {
		if bad := b.Close(); bad != nil {
			err = errors.Join(err, bad)
		}
	}
	for _, t := range r.totals {
		if c, ok := t.(io.Closer); ok {
			if bad := c.Close(); bad != nil {
				err = errors.Join(err, bad)
			}
		}
	}
	if err != nil {
		for _, x := range r.exits {
			if f, ok := x.(*fileExit); ok {
				_ = f.end() // waits for what still encodes; the file is of no use
			}
		}
		return nil, err
	}
	out := &Outcome{Counts: r.Counts()}
	for _, x := range r.exits {
		if f, ok := x.(*fileExit); ok {
			out.Parts = append(out.Parts, f.part())
		}
	}
	return out, nil
}

// eachExit calls do with the exits of one type, until it fails.
func eachExit[X exit](r *Run, do func(X) error) error {
	for i, x := range r.exits {
		if x, ok := x.(X); ok {
			if err := do(x); err != nil {
				return r.blockError(r.exitBlock(i), err)
			}
		}
	}
	return nil
}

// receive moves frames from a peer to the spool, checks the fence and the number of rows.
func (r *Run) receive(ctx context.Context, e *edge, s *spool) error {
	const op = "receive edge"
	in := r.job.Receive[e.ID]
	name := e.From + " to " + e.To
	var rows int64
	for {
		f, err := in.Recv(ctx)
		if errors.Is(err, io.EOF) {
			return errs.E(errs.Unavailable, op, "%s: the peer closed before its end", name)
		}
		if err != nil {
			return err
		}
		h, _, err := frame.Parse(f)
		switch {
		case err != nil:
			return errs.E(errs.Corrupt, op, "%s: %w", name, err)
		case h.Run != frame.RunHash(r.job.Run) || h.Edge != uint32(e.ID):
			return errs.E(errs.Denied, op, "%s: a frame of another run or edge", name)
		case h.Epoch != r.job.Epoch:
			return errs.E(errs.Fenced, op, "%s: a frame of epoch %d, this is %d", name, h.Epoch, r.job.Epoch)
		}
		switch h.Kind {
		case frame.Data:
			if t := r.edgeType[e.idx]; t != nil && t.Hash() != h.Schema {
				return errs.E(errs.Corrupt, op, "%s: the peer sends another schema", name).
					WithHint("the slices of one run must be of one bundle")
			}
			rows += int64(h.Rows)
			if err := s.Send(ctx, f); err != nil {
				return err
			}
		case frame.End:
			if h.Mark != rows {
				return errs.E(errs.Corrupt, op, "%s: %d rows arrived, %d were sent", name, rows, h.Mark)
			}
			return s.Close(ctx)
		default:
			return errs.E(errs.Unimplemented, op, "%s: frame kind %d in a bounded run", name, h.Kind)
		}
	}
}

// reach lists the exits that the chunks of a trunk can get to.
func (r *Run) reach(t *trunk) map[int]bool {
	set := map[int]bool{}
	var visit func(b *block)
	follow := func(e *edge) {
		switch {
		case e.exit >= 0:
			set[e.exit] = true
		case e.to.exit >= 0:
			set[e.to.exit] = true
		default:
			visit(e.to)
		}
	}
	seen := map[*block]bool{}
	visit = func(b *block) {
		if seen[b] {
			return
		}
		seen[b] = true
		for _, es := range [][]*edge{b.out, b.rejected, b.unmatched} {
			for _, e := range es {
				follow(e)
			}
		}
	}
	switch {
	case t.source != nil:
		visit(t.source)
	case t.total != nil:
		for _, es := range [][]*edge{t.total.out, t.total.rejected} {
			for _, e := range es {
				follow(e)
			}
		}
	case t.in.cut != nil:
		if t.in.to.exit >= 0 {
			set[t.in.to.exit] = true
		}
		visit(t.in.to)
	default:
		follow(t.in)
		visit(t.in.to)
	}
	// Rejects of an aggregate or a sink happen in the trunk that feeds it.
	for _, b := range r.g.blocks {
		if b.exit >= 0 && set[b.exit] {
			for _, e := range b.rejected {
				follow(e)
			}
		}
	}
	return set
}

func (r *Run) runTrunks(ctx context.Context) error {
	last := make([]int, len(r.exits))
	for i := range r.g.trunks {
		for x := range r.reach(&r.g.trunks[i]) {
			last[x] = i
		}
	}
	for i := range r.g.trunks {
		if err := r.runTrunk(ctx, &r.g.trunks[i], i); err != nil {
			return err
		}
		if err := r.runLate(ctx); err != nil {
			return err
		}
		for x, l := range last {
			if e, ok := r.exits[x].(*edgeExit); ok && l == i {
				if err := e.end(ctx); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
