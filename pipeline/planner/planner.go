// Package planner prepares the blocks of a slice for the engine. It binds their steps to operators and to the logical
// plan, which package rules optimizes. Its own passes decide only how sources read and what operators hold.
//
// The planner runs with the slice instead of at compile time, so old bundles benefit from new optimizations too.
package planner

import (
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/contract"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/changelog"
)

// Slice is one slice of a plan, prepared for execution.
type Slice struct {
	Plan *plan.Plan
	*plan.Slice
	Blocks []*Block // in topological order
	Edges  []*Edge
	// FixedBatches is true if the size of batches must not depend on which columns are used.
	FixedBatches bool
}

// Unbounded reports whether an edge carries a stream with no end.
func (s *Slice) Unbounded(e *Edge) bool {
	return s.Plan.Stream != nil && s.Plan.Find(e.From).IsStreaming()
}

// Block is a block of the slice.
type Block struct {
	*plan.Block
	Number int // index in Slice.Blocks
	// Fields holds the block's output columns or, for a sink, the columns that it writes.
	Fields []plan.Field
	// Use marks the fields that downstream blocks read or that rules check.
	Use []bool
	Op  operator.Operator // nil unless the block is a step
	// Rules holds the rules of the block's contract.
	Rules []contract.Rule
	// QualityConditions[i] is the parsed condition of the rule Quality[i], or nil if the rule has no condition.
	QualityConditions []*expr.Node
	// Limited is true if a downstream limit on rows or ranks was pushed into the step. The step then produces only
	// the rows that the limit keeps.
	Limited bool
	// StopsFor is the limit that receives all rows of a source, if the source may stop reading for it.
	StopsFor *Block
	// Pushed lists the steps for which a source skips row groups.
	Pushed []Pushed
	// Late is true if a source should read each column only when a step needs its values.
	Late bool
	// Members holds the used members of those nested columns of a source that are not needed whole; see
	// format.Column.Members.
	Members map[int][][]string
	// Rereadable is set for a blocking step whose rows carry their offset in a source.
	Rereadable *Rereadable
	// Validated lists the columns of a source that a Rereadable step omits. An invalid value in them rejects its row.
	Validated []int
	// OrderUnseen is true if no result depends on the order of the step's rows; see operator.Unorderer.
	OrderUnseen bool
	// Swapped is true if a join should read its first input before its second; see operator.Swapper.
	Swapped bool

	Inputs, Outputs []*Edge // Outputs includes the edges of all ports
	// Notes describes the optimizations applied to the block.
	Notes []string
}

// Edge is a channel of an edge of the plan (see plan.Plan.Channels), with at least one end in the slice.
type Edge struct {
	*plan.Edge
	Number   int    // index in Slice.Edges
	Src, Dst *Block // nil if that end is in another slice
	// Condition is the reader's when= condition, or a part of a later filter. It is evaluated on the rows that Src
	// emits.
	Condition *expr.Node
	// Send projects the rows of Src to the edge's schema, and Read projects the edge's rows to the input schema of
	// Dst. Both are nil on an edge for rejected rows. Send is also nil if Src is in another slice. Read is also nil
	// if Dst is in another slice or takes no columns.
	Send, Read *operator.Projection
	// Use marks the columns of the edge's schema that are actually transferred.
	Use []bool
	// NeedsOriginal is true if a downstream block may reject the rows and would then need their original record content.
	NeedsOriginal bool
	// AddsRowNumbers is true if the first column of the edge must be filled with the offsets of the rows.
	AddsRowNumbers bool
	// Routing is set in two cases: on the first of the edges that lead to the copies of a parallel step, and on an
	// edge that may carry partial results.
	Routing *Routing
}

// BlockError attributes an error to a block.
type BlockError struct {
	Block *plan.Block
	Err   error
}

// Error returns the message of the underlying error.
func (e *BlockError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *BlockError) Unwrap() error { return e.Err }

// Files provides information about the files that sources read.
type Files interface {
	// CanSkipRowGroups reports whether the source's format has min/max statistics for row groups.
	CanSkipRowGroups(source *plan.Block) bool
	// CanReread reports whether any step of the slice can read a row of the source again by its offset.
	CanReread(source *plan.Block) bool
	// Bytes returns the total size of the source's files, or -1 if it is unknown.
	Bytes(source *plan.Block) int64
}

// Prepare binds the steps of a slice and runs the optimization passes. baseSetup is the template for each step's
// Setup; Prepare fills in the block-specific fields.
func Prepare(baseSetup operator.Setup, slice string, bind operator.Bind, files Files, disabled ...rules.Rule) (*Slice, error) {
	s, err := extractSlice(baseSetup.Plan, slice)
	if err != nil {
		return nil, err
	}
	needsOriginal := blocksNeedingOriginals(baseSetup.Plan)
	for _, e := range s.Edges {
		e.NeedsOriginal = needsOriginal[e.To] && (e.Input == 0 || baseSetup.Plan.Find(e.To).Step.Timed != nil)
	}
	addRowNumbers(s, files)
	baseSetup.Plan = s.Plan
	for _, b := range s.Blocks {
		setup := baseSetup
		setup.Block, setup.NeedsOriginal = b.Block, needsOriginal[b.Name]
		if err := s.bind(b, &setup, bind); err != nil {
			return nil, &BlockError{b.Block, err}
		}
	}
	for _, e := range s.Edges {
		s.project(e)
		if err := s.prepareRouting(e, baseSetup, bind); err != nil {
			return nil, err
		}
	}
	fuseLimits(s)
	prune(s)
	stopAtLimits(s, files)
	readLate(s, files)
	applyRules(s, files, disabled)
	pruneMembers(s, files)
	if s.Plan.Stream == nil && !slices.Contains(disabled, rules.UnorderGroups) {
		findUnseenOrders(s)
	}
	return s, nil
}

// extractSlice collects the blocks and edges of the named slice.
func extractSlice(p *plan.Plan, name string) (*Slice, error) {
	s, inSlice := &Slice{Plan: p, FixedBatches: p.Stream != nil || !p.OrdersBranches && mayInterleave(p)}, map[string]*Block{}
	for i := range p.Slices {
		if p.Slices[i].Name == name {
			s.Slice = &p.Slices[i]
		}
	}
	if s.Slice == nil {
		return nil, errs.E(errs.NotFound, "prepare slice", "slice %q not found in the plan", name)
	}
	for _, name := range s.Slice.Blocks {
		inSlice[name] = &Block{}
	}
	for i := range p.Blocks {
		if b := inSlice[p.Blocks[i].Name]; b != nil {
			b.Block, b.Number = &p.Blocks[i], len(s.Blocks)
			s.Blocks = append(s.Blocks, b)
		}
	}
	for i := range p.Edges {
		src, dst := inSlice[p.Edges[i].From], inSlice[p.Edges[i].To]
		if src == nil && dst == nil {
			continue
		}
		if p.Edges[i].IsExtraCopy() {
			return nil, errs.E(errs.Invalid, "prepare slice", "edge %d connects one pair of copies, so the plan has not been converted", i).WithHint("compile the pipeline again")
		}
		for c := range p.Channels(&p.Edges[i]) {
			if src == nil && c.Remote && c.ToCopy == s.Copy || src != nil && (!c.Remote || c.Copy == s.Copy) {
				s.addEdge(c, src, dst)
			}
		}
	}
	return s, nil
}

// mayInterleave reports whether a plan both divides a stream and merges streams. The order of the merged rows may then
// depend on where the batches end. SQL does not define that order.
func mayInterleave(p *plan.Plan) bool {
	type input struct {
		block  string
		number int
	}
	var divides, merges bool
	read, fed := map[string]bool{}, map[input]bool{}
	for _, e := range p.Edges {
		if e.CarriesDeadLetters() {
			continue
		}
		to := input{e.To, e.Input}
		if fed[to] && !merges {
			st := p.Find(e.To).Step
			merges = st == nil || !st.SQL
		}
		divides = divides || read[e.From]
		read[e.From], fed[to] = true, true
	}
	return divides && merges
}

func (s *Slice) addEdge(channel plan.Edge, src, dst *Block) {
	e := &Edge{Edge: &channel, Number: len(s.Edges), Src: src, Dst: dst}
	if src != nil {
		src.Outputs = append(src.Outputs, e)
		if e.Remote {
			e.Dst = nil
		}
	}
	if e.Dst != nil {
		dst.Inputs = append(dst.Inputs, e)
	}
	s.Edges = append(s.Edges, e)
}

func (s *Slice) bind(b *Block, setup *operator.Setup, bind operator.Bind) (err error) {
	b.Fields = s.Plan.Schemas[b.Out].Fields
	switch b.Kind {
	case plan.KindSink:
		b.Fields = s.Plan.Schemas[SinkSchema(s.Plan, b.Block)].Fields
	case plan.KindStep:
		if b.Op, err = bind(setup); err == nil && b.IsIncremental() && (b.RunsUserCode() || b.UsesLLM()) {
			b.Op, err = changelog.Memoize(setup, b.Op)
		}
		if err != nil {
			return err
		}
	}
	if b.Contract != "" && b.Kind != plan.KindSink {
		if b.Rules, err = contract.Rules(s.Plan.Schemas[b.Contract].Fields); err != nil {
			return err
		}
	}
	// Quality rules and the conditions of readers are not part of the step, so they follow the plan's rules for nulls.
	setup = &operator.Setup{Plan: s.Plan}
	b.QualityConditions = make([]*expr.Node, len(b.Quality))
	for i, q := range b.Quality {
		if q.Condition == "" || q.Metric == plan.MetricFreshness {
			continue
		}
		rule := *setup
		if q.Metric == plan.MetricSQL {
			rule.Block = &plan.Block{Step: &plan.Step{SQL: true}}
		}
		if b.QualityConditions[i], err = rule.Condition("rule "+q.Name, q.Condition, b.Fields); err != nil {
			return err
		}
	}
	for _, e := range b.Outputs {
		if e.When == "" || e.Schema == "" {
			continue
		}
		if e.Condition, err = setup.Condition("when= of "+e.To, e.When, s.emittedFields(e)); err != nil {
			return err
		}
	}
	return nil
}

// emittedFields returns the fields of the rows that e.Src emits on e.
func (s *Slice) emittedFields(e *Edge) []plan.Field {
	if e.Port == "rejected" {
		return s.Plan.Schemas[e.Schema].Fields
	}
	if e.Port != "" && len(e.Src.In) > 0 {
		return s.Plan.Schemas[e.Src.In[0]].Fields
	}
	return e.Src.Fields
}

func (s *Slice) project(e *Edge) {
	if e.Schema == "" {
		return
	}
	fields := s.Plan.Schemas[e.Schema].Fields
	if e.Src != nil {
		e.Send = operator.Project(s.emittedFields(e), fields)
	}
	switch {
	case e.Dst == nil:
	case e.Dst.Kind == plan.KindSink:
		e.Read = operator.Project(fields, e.Dst.Fields)
	case e.Dst.Kind == plan.KindStep:
		e.Read = operator.Project(fields, s.Plan.Schemas[e.Dst.In[e.Input]].Fields)
	}
}

// SinkSchema returns the name of the schema that a sink writes: its declared input schema, or else the schema of its
// first incoming edge.
func SinkSchema(p *plan.Plan, sink *plan.Block) string {
	if len(sink.In) > 0 && sink.In[0] != "" {
		return sink.In[0]
	}
	for _, e := range p.Edges {
		if e.To == sink.Name && e.Schema != "" {
			return e.Schema
		}
	}
	return ""
}
