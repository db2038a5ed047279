package planner

import (
	"fmt"
	"maps"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// If a row is rejected after sort, window, top or limit, its dead letter holds all columns of that step's output. The
// step need not keep the columns that nothing else uses, because it can keep the row's number in its source instead.

// rowNumber is the first column of the streams between such a source and such a step.
var rowNumber = plan.Field{Name: "\x00row", Type: "int64"}

// minOmitted is the fewest unused columns that are worth replacing with a row number.
const minOmitted = 4

// Rereadable describes the output columns of a step that can be read from a source again. The step's first output
// column is the row's offset in Source, or is unused if the step keeps all columns.
type Rereadable struct {
	Source  *Block
	Columns ColumnMap
}

// addRowNumbers adds rowNumber to the schemas of a private copy of the plan. It runs before the steps are bound.
func addRowNumbers(s *Slice, files Files) {
	for _, source := range s.Blocks {
		if source.Kind != plan.KindSource || s.FixedBatches || len(s.Plan.Slices) > 1 || !files.CanReread(source.Block) {
			continue
		}
		var edges []*Edge
		length := 0
		for e := onlyReader(source); e != nil && copiesByName(e.Dst); e = onlyReader(e.Dst) {
			if edges = append(edges, e); suppliesOriginals(e.Dst) {
				length = len(edges)
			}
		}
		if length > 0 {
			s.numberRows(source, edges[:length])
		}
	}
}

// copiesByName reports whether each output column of b is the input column of the same name, unless Step.Exprs has it.
func copiesByName(b *Block) bool {
	kinds := []plan.StepKind{plan.StepFilter, plan.StepSelect, plan.StepDerive, plan.StepCast, plan.StepRename, plan.StepSort, plan.StepLimit, "window", "top"}
	return b.Step != nil && !b.Step.SQL && slices.Contains(kinds, b.Step.Kind) && len(b.Inputs) == 1 && b.Contract == "" && b.Annotates == nil
}

func (s *Slice) numberRows(source *Block, edges []*Edge) {
	p := new(*s.Plan)
	p.Schemas = maps.Clone(p.Schemas)
	numbered := func(name string) string {
		schema := p.Schemas[name]
		schema.Fields = slices.Concat([]plan.Field{rowNumber}, schema.Fields)
		p.Schemas[name+rowNumber.Name] = schema
		return name + rowNumber.Name
	}
	s.Plan, edges[0].AddsRowNumbers = p, true
	fields := p.Schemas[source.Out].Fields
	mapped := identityMap(operator.AllColumns(fields))
	for _, e := range edges {
		b, sent := e.Dst, p.Schemas[e.Schema].Fields
		b.Block = new(*b.Block)
		e.Schema, b.In, b.Out = numbered(e.Schema), []string{numbered(b.In[0])}, numbered(b.Out)
		out := p.Schemas[b.Out].Fields
		mapped = mapped.along(&Edge{Send: operator.Project(fields, sent), Read: operator.Project(sent, out)})
		for _, computed := range b.Step.Exprs {
			if at := plan.FieldIndex(out, computed.Name); at >= 0 {
				mapped[at] = -1
			}
		}
		if fields = out; b.Step.IsBlocking() {
			b.Rereadable = &Rereadable{source, mapped}
		}
	}
}

// useForDeadLetters marks the columns from which the dead letter of a row that b has generated is built.
func useForDeadLetters(b *Block) {
	var omitted []int
	r := b.Rereadable
	for i, used := range b.Use {
		if !used && r != nil && r.Columns[i] >= 0 {
			omitted = append(omitted, i)
		}
	}
	numbered := r != nil && b.Use[0]
	if b.Use = operator.AllColumns(b.Fields); len(omitted) < minOmitted {
		b.Use[0] = r == nil || numbered
		return
	}
	for _, i := range omitted {
		b.Use[i], r.Source.Validated = false, append(r.Source.Validated, r.Columns[i])
	}
	r.Source.Late = !hasUserContract(r.Source)
	b.Notes = append(b.Notes, fmt.Sprintf("omits %d unused columns, and reads them from %s again if a row is rejected", len(omitted), r.Source.Name))
}
