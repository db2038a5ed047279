package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

import steps "github.com/runink/runink/pipeline/operator/all"

// Builtins lists the built-in steps that a pipeline can name.
func Builtins() []*operator.Def {
	return slices.DeleteFunc(slices.Clone(steps.Steps), func(d *operator.Def) bool { return d.Check == nil })
}

func builtinNames() []string {
	var names []string
	for _, b := range Builtins() {
		names = append(names, b.Name)
	}
	return names
}

// reserved are the keys of every step. A column of such a name is written in backquotes.
var reserved = []string{"name", "from", "with", "on", "key", "when", "kind", "on_error"}

// builtin types a step whose name is lower case.
func (s *scenario) builtin(b *block, name lang.Value) {
	head := b.ast.Head
	all := Builtins()
	at := slices.IndexFunc(all, func(b *operator.Def) bool { return b.Name == name.Text })
	if at < 0 {
		candidates := builtinNames()
		if pkg := s.world.packages["."]; pkg != nil && pkg.types != nil {
			candidates = exportedFuncs(pkg.types)
		}
		hint := orElse(lang.DidYouMean(name.Text, candidates), "built in are "+strings.Join(builtinNames(), ", ")+"; a Go step begins in upper case")
		if i := slices.IndexFunc(all, func(b *operator.Def) bool { return contains(b.Others, name.Text) }); i >= 0 {
			hint = "that step is called " + all[i].Name
		}
		s.diags.Add(lang.CodeStep, name.At(0), max(len(name.Text), 1), "unknown step %q", name.Text).WithHint("%s", hint)
		return
	}
	b.Step = &plan.Step{Kind: plan.StepKind(name.Text)}
	for _, k := range []string{"with", "on", "kind"} {
		if a := head.Arg(k); a != nil && !contains(all[at].Shared, k) {
			s.diags.Add(lang.CodeKey, a.KeyPos, len(k), "%s= belongs to a join, and %s is none", k, name.Text).
				WithHint("%s", orElse(columnOf(head, k), `remove it, or write @step("join", with=…, on=…)`))
		}
	}
	if a := head.Arg("key"); a != nil && !contains(all[at].Shared, "key") {
		s.diags.Add(lang.CodeKey, a.KeyPos, 3, "key= belongs to steps that group rows, and this is %s", name.Text).
			WithHint("%s", orElse(columnOf(head, "key"), `remove it, or write @step("aggregate", key=[…], …)`))
	}
	c := &operator.Call{Compiler: &call{s, b}, Name: b.Name, Head: head, Diags: s.diags, Step: b.Step, SQLNulls: s.nulls == plan.NullsSQL}
	if c.Endless = b.Endless(); b.window != nil {
		c.Window = new(b.window.Timed)
	}
	if b.in != nil {
		c.In = plainFields(b.in)
	}
	all[at].Check(c)
}

// columnOf says how to name a column like a key of every step; "" where the step has no keys that
// are columns.
func columnOf(head *lang.Annotation, key string) string {
	step := head.Positional(0)
	if head.Name != "step" || step == nil || !contains([]string{"derive", "rename", "aggregate", "cast", "window"}, step.Value.Text) {
		return ""
	}
	return "a column of that name is written in backquotes: `" + key + "`=…"
}

// own returns the arguments that are the step's own, and reports those that are not in
// allowed when it is not nil.
func (s *scenario) ownArgs(b *block, allowed ...string) []*lang.Arg {
	var out []*lang.Arg
	head := b.ast.Head
	for i := range head.Args {
		a := &head.Args[i]
		if a.Key == "" || !a.Column && (contains(reserved, a.Key) || contains([]string{"within", "reads", "writes"}, a.Key)) {
			continue
		}
		if len(allowed) > 0 && (a.Column || !contains(allowed, a.Key)) {
			known := append(slices.DeleteFunc(slices.Clone(allowed), func(k string) bool { return k == operator.NoKeys }), "name", "from", "when", "on_error")
			hint := "its keys are " + strings.Join(known, ", ")
			if near := lang.DidYouMean(a.Key, known); near != "" && !a.Column {
				hint = near
			} else if a.Column {
				hint += ", without backquotes"
			}
			s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "%s has no key %q", head.Positional(0).Value.Text, a.Key).WithHint("%s", hint)
			continue
		}
		out = append(out, a)
	}
	return out
}

func (s *scenario) need(b *block, key, example string) {
	if b.ast.Head.Broken() {
		return
	}
	s.diags.Add(lang.CodeValue, b.Pos, b.ast.Head.Width(), "step %q needs %s", b.Name, key).WithHint("write %s", example)
}

func (s *scenario) stepFails(b *block, fails bool) {
	if fails && !slices.ContainsFunc(b.fails, func(f failure) bool { return f.port == "rejected" }) {
		b.fails = append(b.fails, failure{"rejected", []string{"step"}})
	}
}

// plain is a field as a built-in step passes it on: rules and how files write it stay with the
// contract.
func plain(f plan.Field) plan.Field {
	f.GoName, f.Rules, f.Default, f.Optional, f.Epoch = "", nil, nil, false, ""
	return f
}

func plainFields(sc *schema) []plan.Field {
	fields := make([]plan.Field, len(sc.Fields))
	for i, f := range sc.Fields {
		fields[i] = plain(f)
	}
	return fields
}

// keep seals a schema that the pipeline itself makes.
func (s *scenario) keep(sc *schema) *schema {
	if s.made == nil {
		s.made = map[string]*schema{}
	}
	s.made[sc.Name] = sc.seal()
	return sc
}

// setLineage records that an output field is made of fields of the input.
func (b *block) setLineage(field string, from []string) {
	if b.fromFields == nil {
		b.fromFields = map[string][]ref{}
	}
	refs := []ref{}
	for _, st := range b.inputs {
		for _, f := range from {
			refs = append(refs, ref{st.block.Name, f})
		}
	}
	b.fromFields[field] = refs
}
