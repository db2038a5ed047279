package compile

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/lint"
	"github.com/runink/runink/pipeline/infer"
)

// Some values can be interpreted in two ways: 1.10 is a price or a section number, and month=09 is a code or a
// number. An ambiguous column gets the default interpretation. The other
// interpretation, called the alternative, is used only if the pipeline does not compile otherwise, or if the default
// would give a wrong result. To decide, the compiler recompiles the pipeline with each alternative that might help.

// alternativeKey returns the key that identifies the alternative.
func alternativeKey(a *lint.AmbiguousColumn) graph.Ref {
	source := cmp.Or(a.Source.Reopens, a.Source.Name)
	switch a.Kind {
	case infer.Untidy:
		return graph.Ref{Block: source, Field: untidyPrefix + a.Field.Name}
	case infer.MissingWord:
		return graph.Ref{Block: source, Field: wordPrefix + a.Field.Name}
	case infer.RowText:
		return graph.Ref{Block: source, Field: rowTextKey}
	}
	return graph.Ref{Block: source, Field: a.Field.Name}
}

const untidyPrefix, wordPrefix, rowTextKey = "untidy ", "word ", "row text"

// applyReadAlternatives applies the alternatives that change how a source's files are converted. It must run before
// schema inference.
func (s *scenario) applyReadAlternatives(b *graph.Block) {
	opts := b.FileOptions()
	for r := range s.alternatives {
		if r.Block != b.Name {
			continue
		}
		opts.SimpleHeader, b.ReadOptions = opts.SimpleHeader || r.Field == "", &opts
	}
}

// candidateGroups returns the groups of columns whose alternatives are worth trying. The first group contains all
// columns that are probably misread. They are tried together because the key columns on both sides of a join must
// change at the same time.
func candidateGroups(ambiguous []*lint.AmbiguousColumn, hasErrors bool, src []byte) (groups [][]graph.Ref) {
	var misread []graph.Ref
	var singles, untidy [][]graph.Ref
	byKind := map[infer.AlternativeKind][]graph.Ref{}
	for _, a := range ambiguous {
		switch {
		case a.Chosen:
		case a.IsLikelyMisread():
			misread, singles = append(misread, alternativeKey(a)), append(singles, []graph.Ref{alternativeKey(a)})
		case a.Kind == infer.Untidy:
			if hasErrors && bytes.Contains(src, []byte(a.Field.Name)) {
				untidy = append(untidy, []graph.Ref{alternativeKey(a)})
			}
		case a.Path != "" || a.Kind == infer.ShortClock || a.Kind == infer.MissingWord:
		case hasErrors && (bytes.Contains(src, []byte(a.Field.Name)) || a.Kind == infer.ListAsJSON || a.Kind == infer.DurationText || a.Kind == infer.DecimalText):
			singles, byKind[a.Kind] = append(singles, []graph.Ref{alternativeKey(a)}), append(byKind[a.Kind], alternativeKey(a))
		}
	}
	groups = singles
	if len(misread) > 1 {
		groups = slices.Insert(groups, 0, misread)
	}
	for _, members := range mapsx.Sorted(byKind) {
		if len(members) > 1 {
			groups = append(groups, members)
		}
	}
	return append(groups, untidy...)
}

// applyAlternatives gives the columns of a source the interpretations that were chosen for this attempt.
func (s *scenario) applyAlternatives(b *graph.Block, t *infer.Table) {
	t.ReadOptions.SimpleHeader = false
	t.Tidy(func(literal infer.Alternative) bool {
		a := &lint.AmbiguousColumn{Alternative: literal, Source: b}
		a.Chosen = s.alternatives[alternativeKey(a)]
		s.ambiguous = append(s.ambiguous, a)
		return !a.Chosen
	})
	for _, alternative := range t.Alternatives() {
		if alternative.Kind == infer.DecimalText && t.HasSchema() {
			continue
		}
		a := &lint.AmbiguousColumn{Alternative: alternative, Source: b}
		if a.Chosen = a.Path == "" && s.alternatives[alternativeKey(a)]; a.Chosen && a.Kind == infer.PaddedNumber {
			t.Retype(a.Field, a.Field.Type) // decoders reject 09 unless the type is declared explicitly
		} else if a.Chosen && a.Kind == infer.MissingWord {
			t.KeepWords(alternative)
		} else if a.Chosen && a.Kind != infer.SimpleHeader {
			t.Retype(a.Field, "")
		}
		s.ambiguous = append(s.ambiguous, a)
	}
	for i := range t.Fields {
		f := &t.Fields[i]
		if _, isList := plan.Element(f.Type); !s.strictLists && (isList && t.HasSchema() || f.Type == "json" && (f.Shape().Type == plan.List || t.HasNullElements(f.Name))) {
			f.NullElements, s.nullElements = true, true
		}
		s.linter.RecordSample(b, f, t)
	}
}

// propagateNullElements marks the list columns of a built-in step's output that derive from lists with null
// elements.
func propagateNullElements(b *graph.Block, out []plan.Field) {
	for i := range out {
		if _, isList := plan.Element(out[i].Type); !isList && out[i].Type != "json" || slices.Contains(b.Properties().Unnests, out[i].Name) {
			continue
		}
		for _, st := range b.Upstream() {
			out[i].NullElements = out[i].NullElements || slices.ContainsFunc(b.FromFields[out[i].Name], func(r graph.Ref) bool {
				f := st.Schema.Field(r.Field)
				return r.Block == st.Block.Name && f != nil && f.NullElements && f.Type == out[i].Type
			})
		}
	}
}
