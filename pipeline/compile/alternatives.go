package compile

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
)

// Some values allow two readings: 1.10 is a price or a section, and month=09 a code or a number. Such a column has its first reading,
// which is the one of earlier releases, unless the pipeline compiles only with the alternative, or uses the column in a way that
// gives a wrong result with the first. So the compiler compiles again with each alternative that may help.

// ambiguous is a column of a source that has an alternative, and what a pipeline does with it.
type ambiguous struct {
	infer.Alternative
	source *block
	chosen bool // it has the alternative

	isKey      bool // rows are grouped, joined or named by it
	isOrdered  bool // its values, or its numeric members, are sorted or compared
	isComputed bool // an expression or an aggregate reads it
	isIndexed  bool // an expression takes it for a list
	isPrinted  bool // string or cast makes text of it
	isValue    bool // an expression takes the XML element for a single, plain value
	// textMember is a member that is a number in the file and becomes a column of text.
	textMember string
}

// ref identifies the alternative. A column of XML can have several, and no name of XML has a space.
func (a *ambiguous) ref() ref {
	switch a.Kind {
	case infer.SingleValue:
		return ref{a.source.Name, singlePrefix + a.Path}
	case infer.PlainValue:
		return ref{a.source.Name, plainPrefix + a.Path}
	}
	return ref{a.source.Name, a.Field.Name}
}

const singlePrefix, plainPrefix = "single ", "plain "

// beforeInference applies the alternatives of a source that change how its files are converted.
func (s *scenario) beforeInference(b *block) {
	how := b.How()
	shapes := *cmp.Or(how.XML, &plan.XMLShapes{Learn: true})
	for r := range s.alternatives {
		if r.block != b.Name {
			continue
		}
		if path, ok := strings.CutPrefix(r.field, singlePrefix); ok && how.Form == "xml" {
			shapes.SingleValues, how.XML = append(shapes.SingleValues, path), &shapes
		} else if path, ok := strings.CutPrefix(r.field, plainPrefix); ok && how.Form == "xml" {
			shapes.PlainValues, how.XML = append(shapes.PlainValues, path), &shapes
		}
		how.SimpleHeader, b.Reading = how.SimpleHeader || r.field == "", &how
	}
}

// isWrong reports whether the first reading is likely to give a wrong result, although it compiles.
func (a *ambiguous) isWrong() bool {
	switch a.Kind {
	case infer.Identifier:
		return !a.isOrdered && !a.isComputed && a.Likely
	case infer.SingleValue, infer.PlainValue:
		return a.isValue
	case infer.ClockDuration, infer.PaddedNumber:
		return a.Conflicts && a.isOrdered
	case infer.DurationText: // the text of a duration is 30h0m0s, and not what the cell shows
		return a.isPrinted && !a.isOrdered
	case infer.TypedMembers:
		return a.isOrdered
	case infer.AlwaysList:
		return a.isIndexed
	}
	return false
}

// maxAlternativesTried bounds how often a pipeline with a mistake is compiled.
const maxAlternativesTried = 12

// chooseAlternatives returns the best result of compiling with some alternatives.
func chooseAlternatives(src []byte, compile func(alternatives map[ref]bool) (*Result, assumed, error)) (*Result, error) {
	chosen, tried := map[ref]bool{}, map[string]bool{}
	best, met, err := compile(chosen)
	for err == nil && len(tried) < maxAlternativesTried {
		groups := candidates(met.ambiguous, best.Diags.HasErrors(), src)
		at := slices.IndexFunc(groups, func(group []ref) bool { return !tried[keyOf(chosen, group)] })
		if at < 0 {
			break
		}
		tried[keyOf(chosen, groups[at])] = true
		with := maps.Clone(chosen)
		for _, column := range groups[at] {
			with[column] = true
		}
		r, again, failure := compile(with)
		if err = failure; err == nil && (!r.Diags.HasErrors() || getsFurther(r.Diags, best.Diags)) {
			best, met, chosen = r, again, with
		}
	}
	return best, err
}

// candidates returns the groups of columns whose alternatives are worth a try. Both keys of a join have to change at once, so all
// columns that look wrong come first.
func candidates(all []*ambiguous, hasErrors bool, src []byte) (groups [][]ref) {
	var wrong []ref
	var singles [][]ref
	byKind := map[infer.AlternativeKind][]ref{}
	for _, a := range all {
		switch {
		case a.chosen:
		case a.isWrong():
			wrong, singles = append(wrong, a.ref()), append(singles, []ref{a.ref()})
		case a.Path != "" || a.Kind == infer.ShortClock:
		case hasErrors && (bytes.Contains(src, []byte(a.Field.Name)) || a.Kind == infer.ListAsJSON || a.Kind == infer.DurationText || a.Kind == infer.DecimalText):
			singles, byKind[a.Kind] = append(singles, []ref{a.ref()}), append(byKind[a.Kind], a.ref())
		}
	}
	if groups = singles; len(wrong) > 1 {
		groups = slices.Insert(groups, 0, wrong)
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		if len(byKind[kind]) > 1 {
			groups = append(groups, byKind[kind])
		}
	}
	return groups
}

// keyOf identifies an attempt. Alternatives are only added, so their number tells which were chosen before.
func keyOf(chosen map[ref]bool, group []ref) string {
	key := strings.Repeat("+", len(chosen))
	for _, column := range group {
		key += column.block + "\x00" + column.field + "\x00"
	}
	return key
}

// getsFurther reports whether a compilation has fewer errors than an earlier one, or its first one further down, because a
// step has hidden the mistakes behind it.
func getsFurther(now, before *lang.Diagnostics) bool {
	count, first := now.Errors()
	countBefore, firstBefore := before.Errors()
	return countBefore > 0 && (first.Line > firstBefore.Line || first.Line == firstBefore.Line && count < countBefore)
}

// chooseReadings gives the columns of a source the readings of this attempt.
func (s *scenario) chooseReadings(b *block, t *infer.Table) {
	t.Reading.SimpleHeader = false
	for _, alternative := range t.Alternatives() {
		a := &ambiguous{Alternative: alternative, source: b}
		if a.chosen = s.alternatives[a.ref()]; a.chosen && a.Kind == infer.PaddedNumber {
			t.Retype(a.Field, a.Field.Type) // the readers reject 09 unless the type is declared
		} else if a.chosen && a.Kind != infer.SimpleHeader && a.Path == "" {
			t.Retype(a.Field, "")
		}
		s.ambiguous = append(s.ambiguous, a)
	}
	for i := range t.Fields {
		f := &t.Fields[i]
		if _, isList := plan.Element(f.Type); !s.strictLists && (isList && t.HasSchema() || f.Type == "json" && (f.Shape().Type == plan.List || t.HasNullElements(f.Name))) {
			f.NullElements, s.nullElements = true, true
		}
		if paths := t.ListPaths(f.Name); len(paths) > 0 || f.Type == "json" && t.HasNoLists(f.Name) {
			if s.sampled == nil {
				s.sampled = map[ref]sampledJSON{}
			}
			s.sampled[ref{b.Name, f.Name}] = sampledJSON{listPaths: paths, noLists: t.HasNoLists(f.Name)}
		}
	}
}

// passNullElements marks the lists that a built-in step makes of lists with null elements.
func (b *block) passNullElements(out []plan.Field) {
	for i := range out {
		if _, isList := plan.Element(out[i].Type); !isList && out[i].Type != "json" || b.Step.Kind == plan.StepExplode && out[i].Name == b.Step.Fields[0] {
			continue
		}
		for _, st := range b.upstream() {
			out[i].NullElements = out[i].NullElements || slices.ContainsFunc(b.fromFields[out[i].Name], func(r ref) bool {
				f := st.schema.field(r.field)
				return r.block == st.block.Name && f != nil && f.NullElements && f.Type == out[i].Type
			})
		}
	}
}
