package compile

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/cdc"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
	steps "github.com/runink/runink/pipeline/operator/all"
)

// Builtins returns the built-in steps that a pipeline can use.
func Builtins() []*operator.Def {
	return slicesx.Without(steps.Steps, func(d *operator.Def) bool { return d.Check == nil })
}

func builtinNames() []string {
	var names []string
	for _, b := range Builtins() {
		names = append(names, b.Name)
	}
	return append(names, lang.SQLStep)
}

// builtinDef returns the definition of the built-in step that is named in a block's head, or nil if the block is not
// a built-in step.
func builtinDef(head *lang.Annotation) *operator.Def {
	name := head.Positional(0)
	if head.Name != "step" || name == nil {
		return nil
	}
	return steps.Find(name.Value.Text)
}

// reservedKeys are the keys common to all steps. A column with one of these names must be written in backquotes.
var reservedKeys = []string{"name", "from", "with", "on", "key", "when", "kind", "on_error"}

// checkBuiltinStep type-checks a built-in step, which is any step whose name starts with a lower-case letter.
func (s *scenario) checkBuiltinStep(b *graph.Block, name lang.Value) {
	head := b.AST.Head
	defs := Builtins()
	at := slices.IndexFunc(defs, func(b *operator.Def) bool { return b.Name == name.Text })
	if at < 0 {
		candidates := append(s.loader.StepNames(), builtinNames()...)
		hint := cmp.Or(lang.DidYouMean(name.Text, candidates), "the built-in steps are "+strings.Join(builtinNames(), ", ")+"; the name of a Go step starts with an upper-case letter")
		if i := slices.IndexFunc(defs, func(b *operator.Def) bool { return slices.Contains(b.Aliases, name.Text) }); i >= 0 {
			hint = "use the built-in step " + defs[i].Name
		}
		s.Diags.AddAtText(lang.CodeStep, name, "unknown step %q", name.Text).WithHint("%s", hint)
		return
	}
	b.Step = &plan.Step{Kind: plan.StepKind(name.Text), SQL: b.Query != nil && b.Query.Query != nil}
	for _, k := range []string{"with", "on", "kind"} {
		if a := head.Arg(k); a != nil && !slices.Contains(defs[at].SharedKeys, k) {
			s.Diags.Add(lang.CodeKey, a.KeyPos, len(k), "%s= applies only to joins, and %s is not a join", k, name.Text).
				WithHint("%s", cmp.Or(backquoteHint(head, k), `remove it, or write @step("join", with=…, on=…)`))
		}
	}
	if a := head.Arg("key"); a != nil && !slices.Contains(defs[at].SharedKeys, "key") {
		s.Diags.Add(lang.CodeKey, a.KeyPos, 3, "key= applies only to steps that group rows, not to %s", name.Text).
			WithHint("%s", cmp.Or(backquoteHint(head, "key"), `remove it, or write @step("aggregate", key=[…], …)`))
	}
	c := &operator.Call{Compiler: &stepCompiler{s, b}, Head: head, Diags: s.Diags, Step: b.Step, SQLNulls: s.nulls == plan.NullsSQL}
	c.Streaming, c.Changelog = b.IsStreaming(), b.IsChangelog()
	if b.Window != nil {
		c.Window = new(b.Window.Timed)
		if a := b.Window.AST.Arg("time"); a != nil && len(a.Value.Elems()) > 0 {
			c.WindowTime = a.Value.Elems()[0].Text
		}
	}
	if b.InSchema != nil {
		c.In = plainFields(b.InSchema)
	}
	defs[at].Check(c)
	s.linter.CheckStep(b)
}

// expandAsQuery compiles a step that is defined by a SQL query.
func (s *scenario) expandAsQuery(b *graph.Block, def *operator.Def, inputs []*graph.Stream) {
	written := b.AST.Head
	for i, in := range inputs {
		if in.Schema != nil && cdc.HasUnreadOperation(in.Block) { // Like SELECT *, the step compares only the table's own columns.
			operation, own := cdc.OperationOf(in.Block), *in.Schema
			own.Fields = slicesx.Without(own.Fields, func(f plan.Field) bool { return f.Name == operation })
			inputs[i] = &graph.Stream{Block: in.Block, Schema: &own}
		}
	}
	b.Inputs, b.Output, b.Query = inputs, &graph.Stream{Block: b}, b
	inheritFlow(b)
	c := &operator.Call{Compiler: &stepCompiler{s, b}, Head: written, Diags: s.Diags, Streaming: b.IsStreaming()}
	def.Check(c)
	for _, key := range []string{"when", "with", "on", "kind", "key", "within", "reads", "writes"} {
		if a := written.Arg(key); a != nil {
			s.Diags.Add(lang.CodeKey, a.KeyPos, len(key), "%s has no key %q", def.Name, key).WithHint("it compares the whole rows of the streams in from=; use filter or select first")
		}
	}
	if b.Inputs = nil; c.Query == "" {
		return
	}
	b.AST = new(*b.AST)
	b.AST.Head, b.AST.Doc = stepHead(lang.SQLStep, written.Pos), &lang.Line{Text: c.Query, TextPos: written.Pos}
	s.expandQuery(b)
}

func stepHead(kind string, pos plan.Pos) *lang.Annotation {
	return &lang.Annotation{Name: "step", Pos: pos, Args: []lang.Arg{{KeyPos: pos, Value: lang.Value{Text: kind, Pos: pos}}}}
}

// deriveKeys inserts a derive step for the keys that are written as "name = expression". It is a step of its own, so
// that rows can be partitioned by these keys.
func (s *scenario) deriveKeys(b *graph.Block) {
	def, key := builtinDef(b.AST.Head), b.AST.Head.Arg("key")
	if def == nil || key == nil || !slices.Contains(def.SharedKeys, "key") || len(b.Inputs) == 0 || b.Inputs[0].Schema == nil {
		return
	}
	derive, names := stepHead("derive", b.Pos), slices.Clone(key.Value.Elems())
	for i, v := range names {
		if o, ok := (expr.Fragment{Text: v.Text}).AsOption(); ok && b.Inputs[0].Schema.Field(v.Text) == nil {
			derive.Args = append(derive.Args, lang.Arg{Key: o.Key.Text, Column: true, KeyPos: v.At(0), Value: lang.Value{Text: o.Value.Text, Pos: v.At(o.Value.At)}})
			names[i].Text = o.Key.Text
		}
	}
	if len(derive.Args) == 1 {
		return
	}
	s.prependStep(b, "keys", derive)
	b.AST.Head.Arg("key").Value = lang.Value{Kind: lang.ValueList, List: names, Pos: key.Value.Pos}
}

// prependStep inserts a derive step that takes over the inputs and the condition of b. It gives b a copy of its head.
func (s *scenario) prependStep(b *graph.Block, suffix string, derive *lang.Annotation) {
	// The syntax tree is compiled several times, and must not change.
	head := new(*b.AST.Head)
	b.AST = new(*b.AST)
	b.AST.Head, head.Args = head, slicesx.Without(head.Args, func(a lang.Arg) bool {
		isCondition := a.Key == "when" && !a.Column
		if isCondition {
			derive.Args = append(derive.Args, a)
		}
		return isCondition
	})
	part := (&expansion{s: s, b: b}).insert(plan.KindStep, b.Name+"."+suffix, derive)
	part.Prose, part.Inputs = "the "+suffix+" of "+b.Name, b.Inputs
	inheritFlow(part)
	s.resolveStep(part)
	b.Inputs = []*graph.Stream{part.Output}
}

// backquoteHint returns a hint on how to define a column that has the same name as a reserved key. It returns "" if
// the step does not take column names as keys.
func backquoteHint(head *lang.Annotation, key string) string {
	if def := builtinDef(head); def == nil || !def.ColumnKeys {
		return ""
	}
	return "to define a column with this name, put it in backquotes: `" + key + "`=…"
}

// stepArgs returns the arguments that are specific to the step. If allowed is not empty, each argument that is not
// in allowed is reported as an error and omitted from the result.
func (s *scenario) stepArgs(b *graph.Block, allowed ...string) []*lang.Arg {
	var out []*lang.Arg
	head := b.AST.Head
	for i := range head.Args {
		a := &head.Args[i]
		if a.Key == "" || !a.Column && (slices.Contains(reservedKeys, a.Key) || slices.Contains([]string{"within", "reads", "writes"}, a.Key)) {
			continue
		}
		if len(allowed) > 0 && (a.Column || !slices.Contains(allowed, a.Key)) {
			known := append(slicesx.Without(allowed, func(k string) bool { return k == operator.NoKeys }), "name", "from", "when", "on_error")
			hint := "the valid keys are " + strings.Join(known, ", ")
			if suggestion := lang.DidYouMean(a.Key, known); suggestion != "" && !a.Column {
				hint = suggestion
			} else if a.Column {
				hint += ", without backquotes"
			}
			s.Diags.AddAtKey(lang.CodeKey, a, "%s has no key %q", head.Positional(0).Value.Text, a.Key).WithHint("%s", hint)
			continue
		}
		out = append(out, a)
	}
	return out
}

func (s *scenario) reportMissingArg(b *graph.Block, key, example string) {
	if b.AST.Head.Broken() {
		return
	}
	s.Diags.AddAt(lang.CodeValue, b, "step %q requires %s", b.Name, key).WithHint("write %s", example)
}

func (s *scenario) markCanReject(b *graph.Block, canReject bool) {
	if canReject && !slices.ContainsFunc(b.Failures, func(f graph.Failure) bool { return f.Port == "rejected" }) {
		b.Failures = append(b.Failures, graph.Failure{Port: "rejected", Kinds: []string{"step"}})
	}
}

// plainField returns f without its contract rules and file-specific options. They apply only to the contract itself,
// so built-in steps do not propagate them.
func plainField(f plan.Field) plan.Field {
	f.GoName, f.Rules, f.Default, f.Optional, f.Epoch = "", nil, nil, false, ""
	return f
}

func plainFields(sc *graph.Schema) []plan.Field {
	return slicesx.Map(sc.Fields, plainField)
}

// registerSchema computes the digest of a schema that does not come from a Go type, and records the schema by name.
func (s *scenario) registerSchema(sc *graph.Schema) *graph.Schema {
	mapsx.Set(&s.schemas, sc.Name, sc.WithDigest())
	return sc
}

// setLineage records the input fields that an output field is derived from.
func setLineage(b *graph.Block, field string, from []string) {
	mapsx.Init(&b.FromFields)
	refs := []graph.Ref{}
	for _, st := range b.Inputs {
		for _, f := range from {
			refs = append(refs, graph.Ref{Block: st.Block.Name, Field: f})
		}
	}
	b.FromFields[field] = refs
}
