package compile

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
	"github.com/runink/runink/sdk/connector"
)

// A reader of an external table is compiled from the table.Inspection in its definition. It therefore needs no credentials, starts
// no connector, and gets the same plan on every machine.

func (x *expansion) externalTable(name string, d *table.Definition, at int) (*logical.Table, error) {
	if x.Server() != nil && d.Inspection == nil {
		return nil, &sql.Error{Offset: at, Message: "the definition of " + name + " has no columns", Hint: "replace it with `runink table put`"}
	}
	x.s.useInspection(d)
	var options []sql.Arg
	for key, value := range mapsx.Sorted(d.Options) {
		options = append(options, sql.Arg{Key: key, Value: value})
	}
	return x.Read(d.URI, options, at)
}

// readExternalTable gives a @source the URI, the keys and the secret of a definition. keys are the source's own.
func (s *scenario) readExternalTable(b *graph.Block, d *table.Definition, at plan.Pos, keys []lang.Arg) {
	s.useInspection(d)
	head := &lang.Annotation{Name: b.AST.Head.Name, Pos: b.AST.Head.Pos, Args: append([]lang.Arg{argAt(at, "", d.URI)}, keys...)}
	for key, value := range mapsx.Sorted(d.Options) {
		if own := head.Arg(key); own != nil {
			s.Diags.Add(lang.CodeKey, own.KeyPos, len(key), "external table %s sets %s= itself", b.Defined, key).WithHint("remove it, or name the URI instead of the table")
		} else if key == secretKey {
			b.AST.Mods = append(slices.Clip(b.AST.Mods), &lang.Annotation{Name: "secret", Pos: at, Args: []lang.Arg{argAt(at, "", value), argAt(at, "as", "auth")}})
		} else {
			head.Args = append(head.Args, argAt(at, key, value))
		}
	}
	b.AST.Head = head
}

func (s *scenario) useInspection(d *table.Definition) {
	var own table.Inspection // The passes change the options of a block, and the file may be compiled again.
	if text, err := json.Marshal(d.Inspection); d.Inspection == nil || err != nil || json.Unmarshal(text, &own) != nil {
		return // The table is being defined, so its source is sampled.
	}
	mapsx.Set(&s.inspections, own.Source.Arguments, &own)
}

// inspectionOf returns nil if a source must be inspected. That includes one with keys that could change its columns.
func (s *scenario) inspectionOf(b *graph.Block) *table.Inspection {
	if len(s.inspections) == 0 || b.Kind != plan.KindSource {
		return nil
	}
	return s.inspections[argsFingerprint(b)]
}

func (s *scenario) factsOf(b *graph.Block, e connector.Endpoint) (facts connector.Facts, err error) {
	known := s.inspectionOf(b)
	if known == nil {
		if facts, err = s.connectors.Facts(s.ctx, e); !e.Sink {
			s.inspected.Facts = facts
			facts.Options = maps.Clone(facts.Options)
		}
		return facts, err
	}
	facts = known.Facts
	facts.Options, err = connector.Usage{Origins: known.Origins, IsTraced: true}.Into(facts.Options)
	return facts, err
}

// noteInspection records the columns of a source for Define.
func (s *scenario) noteInspection(b *graph.Block, sc *graph.Schema) {
	if s.query == nil || !s.query.isDefinition {
		return
	}
	s.inspected.Rows = b.EstimatedRows
	s.inspected.Source = plan.InferredSource{
		Arguments: argsFingerprint(b), Format: cmp.Or(b.FileOptions().SourceFormat, b.Format), Fields: slices.Clone(sc.Fields), ReadOptions: b.ReadOptions,
		NumericTextColumns: b.NumericTextColumns, SampledShapes: b.SampledShapes, NestedColumns: b.NestedColumns,
		DescribedColumns: b.DescribedColumns, DeclaredColumns: b.DeclaredColumns,
	}
}
