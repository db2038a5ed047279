package compile

import (
	"fmt"
	"go/types"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// wire connects a block to what it reads, types it, and returns the current stream for
// the blocks below.
func (s *scenario) wire(b *block, current *stream, sources *int) *stream {
	defer s.goAnnotates(b)
	defer s.spreadKey(b)
	defer s.timed(b)
	if b.Kind == plan.KindStep {
		defer s.retry(b)
	} else {
		s.retry(b) // also for the look at a source's columns
	}
	switch b.Kind {
	case plan.KindSource:
		s.source(b)
		*sources++
		if *sources == 1 && current == nil {
			return b.stream
		}
		if current != nil && current.block.Kind == plan.KindSource {
			return nil // several sources: none is current
		}
		return current
	case plan.KindStep:
		b.inputs = s.reads(b, current, *sources)
		b.flow()
		s.step(b)
		return b.stream
	case plan.KindSink:
		b.inputs = s.reads(b, current, *sources)
		b.flow()
		b.in = s.united(b)
		if b.in != nil {
			s.namesFiles(b)
			s.mask(b)
		}
		s.condition(b)
		for _, st := range b.inputs {
			st.readers = append(st.readers, b)
		}
	case plan.KindDiscard:
		b.inputs = s.reads(b, current, *sources)
		b.in, s.third = s.united(b), true
		s.condition(b)
		for _, st := range b.inputs {
			st.readers = append(st.readers, b)
		}
	}
	return current
}

// source takes its schema from its contract.
func (s *scenario) source(b *block) {
	b.stream = &stream{block: b}
	s.reading(b)
	b.fails = []failure{{"rejected", []string{"decode", "contract"}}}
	c := b.ast.Mod("contract")
	if len(c) == 0 {
		if b.broken() || b.badOptions || slices.ContainsFunc(b.ast.Mods, func(m *lang.Annotation) bool { return !contains(lang.AnnotationNames(), m.Name) }) {
			return // what is wrong there was reported, and may be the contract
		}
		if b.out = s.foundColumns(b); b.out != nil {
			b.Contract = b.out.Name
		}
		b.stream.schema = b.out
		return
	}
	if b.out = s.contract(b, c[0]); b.out != nil {
		b.Contract = b.out.Name
		b.learnXMLShapes()
	}
	b.stream.schema = b.out
}

// contract finds the struct that a @contract names.
func (s *scenario) contract(b *block, a *lang.Annotation) *schema {
	arg := a.Positional(0)
	if arg == nil {
		return nil
	}
	return s.contractNamed(b, arg.Value)
}

// contractNamed finds a contract, and gives the block its quality rules.
func (s *scenario) contractNamed(b *block, v lang.Value) *schema {
	if isODCS(v.Text) {
		sc := s.odcs(v)
		if sc != nil {
			b.contractRules = append(b.contractRules, sc.rules...)
		}
		return sc
	}
	pkgName, typeName, ok := strings.Cut(v.Text, ".")
	if !ok || !isIdent(pkgName) || !isIdent(typeName) {
		s.diags.Add(lang.CodeContract, v.Pos, v.Width(), "%q is no contract", v.Text).
			WithHint(`write "contracts.T", T a struct of ./contracts`)
		return nil
	}
	if pkgName != "contracts" {
		s.diags.Add(lang.CodeContract, v.At(0), len(pkgName), "unknown package %q", pkgName).
			WithHint("contracts are in ./contracts; @use for other packages is not built yet")
		return nil
	}
	pkg := s.world.load("contracts")
	if pkg.types == nil || pkg.err != nil {
		s.diags.Add(lang.CodeContract, v.At(0), len(v.Text), "contract %s: %v", v.Text, pkg.err).
			WithHint("make a folder contracts beside the .dsl, with type %s struct in it", typeName)
		return nil
	}
	obj := pkg.types.Scope().Lookup(typeName)
	tn, ok := obj.(*types.TypeName)
	if !ok {
		d := s.diags.Add(lang.CodeContract, v.At(len(pkgName)+1), len(typeName), "package contracts has no type %s", typeName)
		d.WithHint("%s", orElse(lang.DidYouMean(typeName, exportedTypes(pkg.types)), "it has: "+strings.Join(exportedTypes(pkg.types), ", ")))
		return nil
	}
	n, ok := types.Unalias(tn.Type()).(*types.Named)
	if !ok || n.TypeParams() != nil || !tn.Exported() {
		s.diags.Add(lang.CodeContract, v.At(len(pkgName)+1), len(typeName), "%s is no exported struct", v.Text).
			WithHint("write type %s struct { … } in ./contracts, its name in upper case", typeName)
		return nil
	}
	if n.Underlying() == types.Typ[types.Invalid] {
		return nil // a Go error says why
	}
	sc := s.world.fromStruct(n)
	sc.Contract = true
	return sc
}

func exportedTypes(p *types.Package) []string {
	var out []string
	for _, n := range p.Scope().Names() {
		if tn, ok := p.Scope().Lookup(n).(*types.TypeName); ok && tn.Exported() {
			out = append(out, n)
		}
	}
	return out
}

// reads finds the streams a step or sink reads. A stream that is not found is reported
// and left out.
func (s *scenario) reads(b *block, current *stream, sources int) []*stream {
	from := b.ast.Head.Arg("from")
	if from != nil {
		var out []*stream
		for _, v := range from.Value.Elems() {
			if st := s.reference(b, v); st != nil {
				out = append(out, st)
			}
		}
		if len(from.Value.Elems()) == 0 {
			s.diags.Add(lang.CodeStream, from.KeyPos, len(from.Key), "from= names no stream").
				WithHint("name a stream above it, or remove from=")
		}
		return out
	}
	if current != nil {
		return []*stream{current}
	}
	if b.broken() {
		return nil
	}
	d := s.diags.Add(lang.CodeAmbiguous, b.Pos, b.ast.Head.Width(), "%s %q does not say what it reads", b.Kind, b.Name)
	if sources == 0 {
		d.Note("there is no source above it").WithHint("put a @source above it")
	} else {
		d.Note("several sources are above it: %s", lang.Later(func() string { return listed(s.streamsAbove(b)) })).WithHint(`add from="…"`)
	}
	return nil
}

// reference resolves the name of a stream.
func (s *scenario) reference(b *block, v lang.Value) *stream {
	name, port, hasPort := strings.Cut(v.Text, ".")
	of := s.byName[name]
	switch {
	case s.severalNamed(v.At(0), name):
		return nil
	case of == nil || of.Kind != plan.KindSource && of.Kind != plan.KindStep:
		d := s.diags.Add(lang.CodeStream, v.At(0), max(len(name), 1), "unknown stream %q", name)
		if hint := columnOf(b.ast.Head, "from"); hint != "" && !isBlockName(name) {
			d.WithHint("%s", hint)
			return nil
		}
		d.WithHint("%s", nearest(name, "the streams above are: %s", func() []string { return s.streamsAbove(b) }))
		return nil
	case of.index >= b.index:
		s.diags.Add(lang.CodeStream, v.At(0), len(name), "stream %q is made below or here: references point upward", name).
			Note("it is at %s", of.Pos).WithHint("move the block up")
		return nil
	case hasPort && !contains([]string{"rejected", "late", "unmatched"}, port):
		s.diags.Add(lang.CodeStream, v.At(len(name)+1), max(len(port), 1), "unknown port %q", port).
			WithHint("%s", orElse(lang.DidYouMean(port, []string{"rejected", "late", "unmatched"}), "the ports are rejected, late and unmatched"))
		return nil
	case hasPort:
		return s.port(of, port, b, v)
	}
	return of.stream
}

func (s *scenario) streamsAbove(b *block) []string {
	var out []string
	for _, x := range s.blocks {
		if x.index < b.index && (x.Kind == plan.KindSource || x.Kind == plan.KindStep) {
			out = append(out, x.Name)
		}
	}
	return out
}

// united is the schema of a block's input; several streams must be equal.
func (s *scenario) united(b *block) *schema {
	var first *stream
	for _, st := range b.inputs {
		switch {
		case st.schema == nil:
			return nil
		case first == nil:
			first = st
		case b.isUnion():
		case st.schema.Digest != first.schema.Digest || st.schema.GoType != first.schema.GoType:
			diff := differences(first, st, true)
			hint := "from= unites equal types; select the same fields first"
			if len(diff) == 0 {
				hint = `the columns are the same: unite the streams with @step("union", from=[…]) and read that`
			}
			s.differ(b, first, st, diff).WithHint("%s", hint)
			return nil
		}
	}
	if first == nil {
		return nil
	}
	if len(b.inputs) == 1 || b.isUnion() {
		return first.schema
	}
	return marked(first.schema, b.Name+".input", b.sameNamed)
}

// condition reads when=.
func (s *scenario) condition(b *block) {
	w := b.ast.Head.Arg("when")
	if w == nil {
		return
	}
	b.whenPos = w.Value
	if w.Value.Text == "otherwise" {
		b.other = true
		return
	}
	b.when = w.Value.Text // so that a broken condition still counts as one
	if e := s.expr(w.Value, b.in, b.reads(), "bool"); e != nil {
		b.when = e.Text
		if e.CanFail { // a row that cannot be judged is rejected where it comes from
			for _, st := range b.inputs {
				st.block.fails = append(st.block.fails, failure{"rejected", []string{"step"}})
				st.block.conditionsFail = true
			}
		}
	}
}

// reads is the name of the first stream a block reads, "" when it was not found.
func (b *block) reads() string {
	if len(b.inputs) == 0 {
		return ""
	}
	return b.inputs[0].block.Name
}

// step binds a step and types its edges.
func (s *scenario) step(b *block) {
	b.stream = &stream{block: b}
	s.convertInputs(b)
	for _, st := range b.inputs {
		st.readers = append(st.readers, b)
	}
	head := b.ast.Head
	arg := head.Positional(0)
	if arg == nil {
		return
	}
	upstream := s.united(b)
	b.in = upstream
	s.condition(b)
	switch {
	case b.asks():
		s.llm(b)
	case isUpper(arg.Value.Text):
		s.goStep(b, upstream)
	default:
		s.builtin(b, arg.Value)
	}
	if c := b.ast.Mod("contract"); len(c) > 0 {
		s.outputContract(b, c[0])
	}
	s.followPII(b)
	b.stream.schema = b.out
}

// goStep binds a step to its Go function.
func (s *scenario) goStep(b *block, upstream *schema) {
	head := b.ast.Head
	fn := head.Positional(0).Value
	b.binding = s.bind(head)
	for i := range head.Args {
		a := &head.Args[i]
		if a.Column {
			s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "step %s takes no column %q", fn.Text, a.Key).
				WithHint("its columns are the fields of its result")
			continue
		}
		if keyed := b.binding != nil && b.binding.step.Kind == plan.StepKeyed; keyed && (a.Key == "key" || a.Key == "ttl") {
			continue
		}
		switch a.Key {
		case "", "name", "from", "with", "on", "when", "on_error", "kind":
		case "key":
			if b.binding != nil {
				s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "key= belongs to a step with state, and %s has none", fn.Text).
					WithHint("remove it, or write func %s(*State, In, func(Out)) error", fn.Text)
			}
		case "within", "reads", "writes": // They are answered elsewhere.
		default:
			if b.binding != nil && b.binding.owner != nil {
				s.setting(b.binding, a)
			} else if b.binding != nil {
				s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "step %s takes no key %q", fn.Text, a.Key).
					WithHint("%s", orElse(lang.DidYouMean(a.Key, stepKeys), "a function takes no keys; a type with a method Step takes them in its fields"))
			}
		}
	}
	with := head.Arg("with")
	var right *stream
	if with != nil {
		if right = s.reference(b, with.Value); right != nil {
			right.readers = append(right.readers, b)
		}
		b.right = right
	}
	if b.binding == nil {
		if with != nil {
			b.Step = &plan.Step{}
			s.join(b, upstream, right) // its fields can be judged without the function
		}
		return
	}
	b.Step = &b.binding.step
	b.in, b.out, b.rightIn = b.binding.in, b.binding.out, b.binding.right
	if b.binding.canFail {
		b.fails = append(b.fails, failure{"rejected", []string{"step"}})
	}
	s.third = s.third || b.Step.Method || b.Step.Kind == plan.StepBatch || b.Step.Kind == plan.StepBytes
	if b.Step.Kind == plan.StepBytes && upstream != nil {
		b.in, b.out, b.Step.Fields = upstream, upstream, jsonKeys(upstream)
	} else if upstream != nil {
		s.fit(fn, b.Step.Func, b.in, upstream, b.inputs[0].block.Name)
		if b.Step.Kind == plan.StepPred && len(b.in.Fields) < len(upstream.Fields) {
			// A filter keeps the columns that its function does not name.
			b.in, b.out, b.row, b.Step.Row = upstream, upstream, b.in, b.in.Name
		}
	}
	if b.Step.Kind == plan.StepKeyed {
		s.keyedStep(b)
	}
	if b.Step.Kind != plan.StepJoin {
		for _, k := range []string{"on", "kind"} {
			if a := head.Arg(k); a != nil {
				s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "%s= belongs to a join, and %s is none", k, b.Step.Func).
					WithHint("remove it; a join takes two rows and with=")
			}
		}
		return
	}
	b.Step.With = with.Value.Text
	if right != nil && right.schema != nil {
		s.fit(fn, b.Step.Func, b.rightIn, right.schema, right.block.Name)
	}
	s.join(b, upstream, right, "left", "semi", "anti")
}

// join reads on= and kind=, which is inner or one of kinds.
func (s *scenario) join(b *block, upstream *schema, right *stream, kinds ...string) {
	head := b.ast.Head
	b.Step.JoinKind = "inner"
	if k := head.Arg("kind"); k != nil {
		if kinds = append([]string{"inner"}, kinds...); contains(kinds, k.Value.Text) {
			b.Step.JoinKind = k.Value.Text
		} else {
			last := len(kinds) - 1
			s.diags.Add(lang.CodeValue, k.Value.At(0), len(k.Value.Text), "kind is %s or %s, not %q", strings.Join(kinds[:last], ", "), kinds[last], k.Value.Text).
				WithHint("%s", orElse(lang.DidYouMean(k.Value.Text, kinds), "choose one of them; inner is the default"))
		}
	}
	if b.Step.JoinKind == "inner" {
		b.fails = append(b.fails, failure{"unmatched", []string{"unmatched"}})
	}
	on := head.Arg("on")
	if b.Step.JoinKind == "cross" {
		if on != nil {
			s.diags.Add(lang.CodeKey, on.KeyPos, len(on.Key), "a cross join pairs all rows, so it has no on=").WithHint("remove on=, or kind=cross")
		}
		return
	}
	if on == nil {
		s.diags.Add(lang.CodeValue, head.Pos, head.Width(), "join %q needs on=", b.Name).WithHint(`write on="left=right", the fields that must be equal`)
		return
	}
	for _, v := range on.Value.Elems() {
		var from *stream
		if len(b.inputs) > 0 {
			from = b.inputs[0]
		}
		pair, _ := s.equality(b, v, upstream, from, right, expr.Comparable)
		b.Step.On = append(b.Step.On, pair)
	}
}

// equality reads one element of on=. sound is false if a field was not found, or their types do not fit.
func (s *scenario) equality(b *block, v lang.Value, upstream *schema, from, right *stream, fit func(a, b string) bool) (pair plan.JoinOn, sound bool) {
	left, rest, ok := strings.Cut(v.Text, "=")
	at := len(left) + 1
	if !ok {
		rest, at = left, 0 // on="id": the same name on both sides
	}
	lf := s.joinField(b, v, 0, left, upstream, from)
	rf := s.joinField(b, v, at, rest, schemaOf(right), right)
	found := lf != nil && rf != nil
	sound = found && fit(lf.Type, rf.Type)
	if s.third = s.third || sound && lf.Type != rf.Type; found && !sound {
		s.diags.Add(lang.CodeType, v.At(0), len(v.Text), "on: %q is %s and %q is %s", left, article(lf.Type), rest, article(rf.Type)).
			WithHint("nothing converts silently; give both the same type in their contracts, or convert one by the step cast")
	}
	return plan.JoinOn{Left: strings.TrimSpace(left), Right: strings.TrimSpace(rest)}, sound
}

func schemaOf(st *stream) *schema {
	if st == nil {
		return nil
	}
	return st.schema
}

func (s *scenario) joinField(b *block, v lang.Value, at int, name string, sc *schema, from *stream) *plan.Field {
	if sc == nil || from == nil {
		return nil
	}
	at += len(name) - len(strings.TrimLeft(name, " "))
	name = strings.TrimSpace(name)
	f := sc.field(name)
	if f == nil {
		s.missing(v.At(at), max(len(name), 1), b.Name, name, sc, from.block.Name)
	}
	return f
}

// missing reports a field that a stream does not have.
func (s *scenario) missing(pos plan.Pos, width int, step, field string, sc *schema, stream string) {
	d := s.diags.Add(lang.CodeField, pos, width, "step %s needs field %q, and stream %q has none", step, field, stream)
	sc.note(d)
	d.WithHint("%s", nearest(field, `is it the stream you meant? from="…" chooses another`, sc.names))
}

// fit reports the fields of want that a stream does not have with the same type.
func (s *scenario) fit(at lang.Value, step string, want, have *schema, stream string) {
	if want == nil || have == nil || want == have || want.GoType != "" && want.GoType == have.GoType {
		return
	}
	var missing []string
	for _, f := range want.Fields {
		h := have.field(f.Name)
		if h == nil {
			missing = append(missing, f.Name)
			continue
		}
		if h.Type != f.Type || h.Nullable != f.Nullable || h.NullElements {
			d := s.diags.Add(lang.CodeType, at.At(0), len(at.Text), "step %s needs field %q as %s, and stream %q has it as %s", step, f.Name, goTypeName(f), stream, goTypeName(*h))
			want.note(d)
			have.note(d)
			d.WithHint("nothing converts silently; give both the same type in their contracts, or convert one by the step cast")
		}
	}
	switch len(missing) {
	case 0:
	case 1:
		s.missing(at.At(0), len(at.Text), step, missing[0], have, stream)
	default:
		d := s.diags.Add(lang.CodeField, at.At(0), len(at.Text), "step %s needs fields %s, and stream %q has none of them", step, strings.Join(missing, ", "), stream)
		want.note(d)
		have.note(d)
		hint := `is it the stream you meant? from="…" chooses another`
		if i := slices.IndexFunc(have.Fields, func(f plan.Field) bool { return strings.EqualFold(f.Name, missing[0]) }); i >= 0 {
			hint = fmt.Sprintf("letter case counts: give the field the tag `json:%q`, or add the step rename", have.Fields[i].Name)
		}
		d.WithHint("%s", hint)
	}
}

func goTypeName(f plan.Field) string {
	if f.Nullable {
		return "nullable " + f.Type
	}
	return f.Type
}

// outputContract enforces a contract on a step's output: its fields must be there.
func (s *scenario) outputContract(b *block, a *lang.Annotation) {
	c := s.contract(b, a)
	if c == nil || b.out == nil {
		return
	}
	if b.Step != nil && b.Step.Kind == plan.StepBytes { // only the contract says what it writes
		b.out = c
	}
	if c.Digest != b.out.Digest || len(c.Fields) != len(b.out.Fields) {
		if b.out.GoType != c.GoType {
			d := s.diags.Add(lang.CodeType, a.Pos, a.Width(), "step %s makes %s, and its contract is %s", b.Name, b.out.Name, c.Name)
			b.out.note(d)
			c.note(d)
			d.WithHint("let the step return %s", c.Name)
			return
		}
	}
	b.out, b.Contract = c, c.Name
	b.fails = append(b.fails, failure{"rejected", []string{"contract"}})
}
