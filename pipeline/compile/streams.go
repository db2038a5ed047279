package compile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/compile/cdc"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// connectBlock connects a block to its inputs and determines its types. It returns the current stream, which is the
// default input for the blocks below.
func (s *scenario) connectBlock(b *graph.Block, current *graph.Stream, sources *int) *graph.Stream {
	if isSQLStep(b) {
		if s.expandQuery(b); b.Defined != "" {
			return afterSource(b, current, sources)
		}
		return b.Output
	}
	if def := builtinDef(b.AST.Head); def != nil && def.IsQuery {
		s.expandAsQuery(b, def, s.resolveInputs(b, current, *sources))
		return b.Output
	}
	defer s.parseAnnotate(b)
	defer s.parseSpreadKey(b)
	defer s.checkTimedStep(b)
	if b.Kind == plan.KindStep {
		defer s.parseRetry(b)
	} else {
		s.parseRetry(b) // parse @retry first, because the policy also applies to sampling a source
	}
	switch b.Kind {
	case plan.KindSource:
		s.resolveSource(b)
		return afterSource(b, current, sources)
	case plan.KindStep:
		b.Inputs = s.resolveInputs(b, current, *sources)
		s.deriveKeys(b)
		s.addSortKeys(b)
		inheritFlow(b)
		s.resolveStep(b)
		cdc.PlanStep(s.Graph, b)
		return b.Output
	case plan.KindSink:
		b.Inputs = s.resolveInputs(b, current, *sources)
		inheritFlow(b)
		b.InSchema = s.inputSchema(b)
		if b.InSchema != nil {
			s.checkURIColumns(b)
			s.parseMask(b)
			s.parseOverwrite(b)
		}
		s.parseWhen(b)
		s.planSinkChanges(b)
		for _, st := range b.Inputs {
			st.Readers = append(st.Readers, b)
		}
	case plan.KindDiscard:
		b.Inputs = s.resolveInputs(b, current, *sources)
		b.InSchema = s.inputSchema(b)
		s.parseWhen(b)
		for _, st := range b.Inputs {
			st.Readers = append(st.Readers, b)
		}
	}
	return current
}

// afterSource returns the current stream below a block that was written as a @source.
func afterSource(b *graph.Block, current *graph.Stream, sources *int) *graph.Stream {
	*sources++
	if *sources == 1 && current == nil {
		return b.Output
	}
	if current != nil && (current.Block.Kind == plan.KindSource || current.Block.Defined != "") {
		return nil // with several sources, there is no current stream
	}
	return current
}

// resolveSource determines the schema of a source from its contract, or infers it if there is no contract.
func (s *scenario) resolveSource(b *graph.Block) {
	b.Output = &graph.Stream{Block: b}
	s.parseReadOptions(b)
	b.Failures = []graph.Failure{{Port: "rejected", Kinds: []string{"decode", "contract"}}}
	c := b.AST.Mod("contract")
	if len(c) == 0 {
		if b.IsMalformed() || b.BadOptions || slices.ContainsFunc(b.AST.Mods, func(m *lang.Annotation) bool { return !slices.Contains(lang.AnnotationNames(), m.Name) }) {
			return // an error was already reported, possibly for a misspelt @contract
		}
		if b.OutSchema = s.inferOrReuseSchema(b); b.OutSchema != nil {
			b.Contract = b.OutSchema.Name
		}
		b.Output.Schema = b.OutSchema
		return
	}
	if b.OutSchema = s.resolveContract(b, c[0]); b.OutSchema != nil {
		s.addOperation(b)
		b.Contract = b.OutSchema.Name
		learnXMLShapes(b)
	}
	b.Output.Schema = b.OutSchema
}

// resolveContract returns the schema that a @contract annotation refers to.
func (s *scenario) resolveContract(b *graph.Block, a *lang.Annotation) *graph.Schema {
	arg := a.Positional(0)
	if arg == nil {
		return nil
	}
	return s.lookupContract(b, arg.Value)
}

// lookupContract returns the named contract and adds its quality rules to the block.
func (s *scenario) lookupContract(b *graph.Block, v lang.Value) *graph.Schema {
	if isODCS(v.Text) {
		sc := s.loadODCS(v)
		if sc != nil {
			b.ContractRules = append(b.ContractRules, sc.QualityRules...)
		}
		return sc
	}
	return s.loader.LookupContract(v)
}

// resolveInputs returns the streams that a step or sink reads. It reports and omits unknown streams.
func (s *scenario) resolveInputs(b *graph.Block, current *graph.Stream, sources int) []*graph.Stream {
	from := b.AST.Head.Arg("from")
	if from != nil {
		var out []*graph.Stream
		for _, v := range from.Value.Elems() {
			if st := s.resolveStream(b, v); st != nil {
				out = append(out, st)
			}
		}
		if len(from.Value.Elems()) == 0 {
			s.Diags.AddAtKey(lang.CodeStream, from, "from= requires at least one stream").
				WithHint("specify a stream that is defined above, or remove from=")
		}
		return out
	}
	if current != nil {
		return []*graph.Stream{s.asReadBy(b, current)}
	}
	if b.IsMalformed() {
		return nil
	}
	d := s.Diags.AddAt(lang.CodeAmbiguous, b, "cannot determine the input of %s %q", b.Kind, b.Name)
	if sources == 0 {
		d.Note("there is no source above it").WithHint("add a @source above it")
	} else {
		d.Note("there are several sources above it; the streams are: %s", lang.LazyString(func() string { return lang.JoinNames(s.streamsAbove(b)) })).WithHint(`add from="…"`)
	}
	return nil
}

// resolveStream returns the stream that v refers to, or nil after reporting an error.
func (s *scenario) resolveStream(b *graph.Block, v lang.Value) *graph.Stream {
	if part := s.ByName[v.Text]; part != nil && part.Query != nil && part.Query == b.Query && part != b.Query {
		return part.Output
	}
	name, port, hasPort := strings.Cut(v.Text, ".")
	target := s.ByName[name]
	switch {
	case s.ReportAmbiguousName(v.At(0), name):
		return nil
	case target == nil || target.Kind != plan.KindSource && target.Kind != plan.KindStep:
		d := s.Diags.Add(lang.CodeStream, v.At(0), max(len(name), 1), "unknown stream %q", name)
		if hint := backquoteHint(b.AST.Head, "from"); hint != "" && !isBlockName(name) {
			d.WithHint("%s", hint)
			return nil
		}
		d.WithHint("%s", lang.SuggestName(name, "the streams defined above are: %s", func() []string { return s.streamsAbove(b) }))
		return nil
	case target.Index >= b.Index:
		s.Diags.Add(lang.CodeStream, v.At(0), len(name), "stream %q must be defined above the block that reads it", name).
			Note("it is defined at %s", target.Pos).WithHint("move its definition above this block")
		return nil
	case hasPort && !slices.Contains([]string{"rejected", "late", "unmatched"}, port):
		s.Diags.Add(lang.CodeStream, v.At(len(name)+1), max(len(port), 1), "unknown port %q", port).
			WithHint("%s", cmp.Or(lang.DidYouMean(port, []string{"rejected", "late", "unmatched"}), "the ports are rejected, late and unmatched"))
		return nil
	case hasPort && target.Query != nil, port == "rejected": // A step with computed keys has a part too.
		return s.queryPortStream(target, port, b, v)
	case hasPort:
		return s.withoutSortKeys(target, s.portStream(target, port, b, v))
	}
	return s.asReadBy(b, target.Output)
}

func (s *scenario) streamsAbove(b *graph.Block) []string {
	var out []string
	for _, x := range s.Blocks {
		if x.Index < b.Index && !x.IsQueryPart() && !x.Properties().Auxiliary && (x.Kind == plan.KindSource || x.Kind == plan.KindStep) {
			out = append(out, x.Name)
		}
	}
	return out
}

// inputSchema returns the schema of a block's input. If the block reads several streams, their schemas must be
// equal.
func (s *scenario) inputSchema(b *graph.Block) *graph.Schema {
	var first *graph.Stream
	for _, st := range b.Inputs {
		switch {
		case st.Schema == nil:
			return nil
		case first == nil:
			first = st
		case isUnion(b):
		case st.Schema.Digest != first.Schema.Digest || st.Schema.GoType != first.Schema.GoType:
			diff := columnDifferences(first, st, true)
			hint := "from= requires streams of the same type; select the same fields from each stream first"
			if len(diff) == 0 {
				hint = `the columns are the same, so combine the streams with @step("union", from=[…]) and read its output`
			}
			s.reportStreamMismatch(b, first, st, diff).WithHint("%s", hint)
			return nil
		}
	}
	if first == nil {
		return nil
	}
	if len(b.Inputs) == 1 || isUnion(b) {
		return first.Schema
	}
	return withInheritedPII(first.Schema, b.Name+".input", func(field string) []*plan.Field { return inputFieldsNamed(b, field) })
}

// parseWhen parses the when= argument of a block.
func (s *scenario) parseWhen(b *graph.Block) {
	w := b.AST.Head.Arg("when")
	if w == nil {
		return
	}
	b.WhenPos = w.Value
	if w.Value.Text == "otherwise" {
		b.IsOtherwise = true
		return
	}
	b.When = w.Value.Text // set even if the condition is invalid, so that later passes still treat the block as conditional
	if e := s.checkExpr(s.comparingByValue(w.Value, s.ByName[inputName(b)], b.InSchema), b.InSchema, inputName(b), "bool"); e != nil {
		b.When = e.Text
		if e.CanFail { // if the condition cannot be evaluated, the upstream block rejects the row
			for _, st := range b.Inputs {
				st.Block.Failures = append(st.Block.Failures, graph.Failure{Port: "rejected", Kinds: []string{"step"}})
			}
		}
	}
}

// inputName returns the name of the first stream that a block reads, or "" if the stream was not found.
func inputName(b *graph.Block) string {
	if len(b.Inputs) == 0 {
		return ""
	}
	return b.Inputs[0].Block.Name
}

// resolveStep binds a step and determines its input and output schemas.
func (s *scenario) resolveStep(b *graph.Block) {
	b.Output = &graph.Stream{Block: b}
	s.convertInputs(b)
	for _, st := range b.Inputs {
		st.Readers = append(st.Readers, b)
	}
	head := b.AST.Head
	arg := head.Positional(0)
	if arg == nil {
		return
	}
	upstream := s.inputSchema(b)
	b.InSchema = upstream
	s.parseWhen(b)
	switch {
	case b.IsLLM():
		s.checkLLMStep(b)
	case b.IsExternal():
		s.resolveExternalStep(b)
	case graph.IsGoName(arg.Value.Text):
		s.resolveGoStep(b, upstream)
	default:
		s.checkBuiltinStep(b, arg.Value)
	}
	if c := b.AST.Mod("contract"); len(c) > 0 && !b.IsExternal() && b.SortKeys == nil { // see withoutSortKeys
		s.applyOutputContract(b, c[0])
	}
	s.propagatePII(b)
	b.Output.Schema = b.OutSchema
}

// parseJoin parses on= and kind=. The kind must be inner or one of kinds.
func (s *scenario) parseJoin(b *graph.Block, upstream *graph.Schema, right *graph.Stream, kinds ...string) {
	head := b.AST.Head
	b.Step.JoinKind = "inner"
	if k := head.Arg("kind"); k != nil {
		kinds = append([]string{"inner"}, kinds...)
		if slices.Contains(kinds, k.Value.Text) {
			b.Step.JoinKind = k.Value.Text
		} else {
			last := len(kinds) - 1
			s.Diags.AddAtText(lang.CodeValue, k.Value, "kind must be %s or %s, not %q", strings.Join(kinds[:last], ", "), kinds[last], k.Value.Text).
				WithHint("%s", cmp.Or(lang.DidYouMean(k.Value.Text, kinds), "use one of these; the default is inner"))
		}
	}
	if b.Step.JoinKind == "inner" && !b.Step.SQL {
		b.Failures = append(b.Failures, graph.Failure{Port: "unmatched", Kinds: []string{"unmatched"}})
	}
	on := head.Arg("on")
	if b.Step.JoinKind == "cross" {
		if on != nil {
			s.Diags.AddAtKey(lang.CodeKey, on, "a cross join pairs all rows, so it cannot have on=").WithHint("remove either on= or kind=cross")
		}
		return
	}
	if on == nil {
		s.Diags.AddAt(lang.CodeValue, head, "join %q requires on=", b.Name).WithHint(`write on="left=right", naming the fields that must be equal`)
		return
	}
	for _, v := range on.Value.Elems() {
		var from *graph.Stream
		if len(b.Inputs) > 0 {
			from = b.Inputs[0]
		}
		pair, _ := s.parseJoinKey(b, v, upstream, from, right, expr.Comparable)
		b.Step.On = append(b.Step.On, pair)
	}
}

// parseJoinKey parses one element of on=. valid is false if a field was not found or the two types are incompatible.
func (s *scenario) parseJoinKey(b *graph.Block, v lang.Value, upstream *graph.Schema, from, right *graph.Stream, compatible func(a, b string) bool) (pair plan.JoinOn, valid bool) {
	leftName, rightName, ok := strings.Cut(v.Text, "=")
	offset := len(leftName) + 1
	if !ok {
		rightName, offset = leftName, 0 // on="id" uses the same name on both sides
	}
	if strings.ContainsAny(leftName, "<>!") && upstream != nil && upstream.Field(strings.TrimSpace(leftName)) == nil {
		s.Diags.AddAtText(lang.CodeValue, v, "on= can only name columns that must be equal").
			WithHint("put the comparison in where= to get all matches, or in asof= to get the closest one; without equal columns, use kind=cross")
		return pair, false
	}
	lf := s.joinField(b, v, 0, leftName, upstream, from)
	rf := s.joinField(b, v, offset, rightName, graph.SchemaOf(right), right)
	found := lf != nil && rf != nil
	valid = found && compatible(lf.Type, rf.Type)
	if found && !valid {
		s.Diags.AddAtText(lang.CodeType, v, "mismatched join key types: %q is %s, but %q is %s", leftName, rule.Article(lf.Type), rightName, rule.Article(rf.Type)).
			WithHint("types are not converted implicitly; use the same type in both contracts, or convert one with a cast step")
	}
	return plan.JoinOn{Left: strings.TrimSpace(leftName), Right: strings.TrimSpace(rightName)}, valid
}

func (s *scenario) joinField(b *graph.Block, v lang.Value, offset int, name string, sc *graph.Schema, from *graph.Stream) *plan.Field {
	if sc == nil || from == nil {
		return nil
	}
	offset += len(name) - len(strings.TrimLeft(name, " "))
	name = strings.TrimSpace(name)
	f := sc.Field(name)
	if f == nil {
		s.reportMissingField(v.At(offset), max(len(name), 1), b.Name, name, sc, from.Block.Name)
	}
	return f
}

// reportMissingField reports that a stream does not have a field that a step requires.
func (s *scenario) reportMissingField(pos plan.Pos, width int, step, field string, sc *graph.Schema, stream string) {
	d := s.Diags.Add(lang.CodeField, pos, width, "step %s requires field %q, which is not in stream %q", step, field, stream)
	sc.AddFieldsNote(d)
	d.WithHint("%s", lang.SuggestName(field, `check that this is the intended stream; use from="…" to read a different one`, sc.Names))
}

// checkFieldsMatch reports an error for each field of want that is missing from the stream or has a different type
// there.
func (s *scenario) checkFieldsMatch(at lang.Value, step string, want, have *graph.Schema, stream string) {
	if want == nil || have == nil || want == have || want.GoType != "" && want.GoType == have.GoType {
		return
	}
	var missing []string
	for _, f := range want.Fields {
		h := have.Field(f.Name)
		if h == nil {
			missing = append(missing, f.Name)
			continue
		}
		if h.Type != f.Type || h.Nullable != f.Nullable || h.NullElements && !plan.IsNumber(h.Type) {
			d := s.Diags.AddAtText(lang.CodeType, at, "step %s requires field %q to be %s, but in stream %q it is %s", step, f.Name, describeType(f), stream, describeType(*h))
			want.AddFieldsNote(d)
			have.AddFieldsNote(d)
			d.WithHint("types are not converted implicitly; use the same type in both contracts, or convert one with a cast step")
		}
	}
	switch len(missing) {
	case 0:
	case 1:
		s.reportMissingField(at.At(0), len(at.Text), step, missing[0], have, stream)
	default:
		d := s.Diags.AddAtText(lang.CodeField, at, "step %s requires fields %s, which are not in stream %q", step, strings.Join(missing, ", "), stream)
		want.AddFieldsNote(d)
		have.AddFieldsNote(d)
		hint := `check that this is the intended stream; use from="…" to read a different one`
		if i := slices.IndexFunc(have.Fields, func(f plan.Field) bool { return strings.EqualFold(f.Name, missing[0]) }); i >= 0 {
			hint = fmt.Sprintf("field names are case-sensitive; add the tag `json:%q` to the field, or add a rename step", have.Fields[i].Name)
		}
		d.WithHint("%s", hint)
	}
}

func describeType(f plan.Field) string {
	if f.Nullable {
		return "nullable " + f.Type
	}
	return f.Type
}

// applyOutputContract applies a contract to a step's output, which must have the contract's fields.
func (s *scenario) applyOutputContract(b *graph.Block, a *lang.Annotation) {
	c := s.resolveContract(b, a)
	if c == nil || b.OutSchema == nil {
		return
	}
	if b.Binding != nil && b.Binding.IsByteStream { // a byte-stream step has no output row type, so the contract supplies its schema
		b.OutSchema = c
	}
	if c.Digest != b.OutSchema.Digest || len(c.Fields) != len(b.OutSchema.Fields) {
		if b.OutSchema.GoType != c.GoType {
			d := s.Diags.AddAt(lang.CodeType, a, "step %s produces %s, but its contract is %s", b.Name, b.OutSchema.Name, c.Name)
			b.OutSchema.AddFieldsNote(d)
			c.AddFieldsNote(d)
			for _, want := range c.Fields {
				if have := b.OutSchema.Field(want.Name); have != nil && describeType(*have) != describeType(want) {
					d.Note("%s is %s, but the contract has %s", want.Name, describeType(*have), describeType(want))
				}
			}
			d.WithHint("change the step to return %s", c.Name)
			return
		}
	}
	b.OutSchema, b.Contract = c, c.Name
	b.Failures = append(b.Failures, graph.Failure{Port: "rejected", Kinds: []string{"contract"}})
}
