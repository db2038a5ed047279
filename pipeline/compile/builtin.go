package compile

import (
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// Builtin is a step that needs no Go.
type Builtin struct {
	Name string
	// Usage and Doc are a row of docs/reference/language.md: examples of its arguments, and what comes out.
	Usage, Doc string
	// others are what other tools call it.
	others  []string
	compile func(*scenario, *block)
}

// Builtins lists the built-in steps.
func Builtins() []Builtin {
	return []Builtin{
		{
			Name: "filter", Usage: `filter(where="expr")`, others: []string{"where"}, compile: (*scenario).filter,
			Doc: "The rows for which the condition is true",
		},
		{
			Name: "select", Usage: `select(fields=[a, b])`, others: []string{"project"}, compile: (*scenario).selects,
			Doc: "Those columns, in that order",
		},
		{
			Name: "derive", Usage: `derive(x="expr", …)`, compile: (*scenario).derive,
			Doc: "The columns of the input and these. Each expression sees the input row, never another's result. A column can be null if its expression has a function that gives null, such as `tryInt(code)`; any other null rejects the row",
		},
		{
			Name: "aggregate", Usage: `aggregate(key=[a], n="count()", m="mean(x)")`, others: []string{"group", "group_by"}, compile: (*scenario).aggregate,
			Doc: "One row for each key: the key columns, then the results. `count()` counts rows. `sum mean min max first last count_distinct median stddev` take an expression, `percentile(x, 0.9)` also a part from 0 to 1. `list(x)` makes a list of text, numbers or truth values in the order of the stream. All of them leave nulls out. `first` and `last` follow the order of the stream. `stddev` is the sample standard deviation, null for a single value. `percentile` interpolates between two values. A float cannot be a key. `key=[]` makes one row of all rows, and none if there are no rows",
		},
		{
			Name: "sort", Usage: `sort(by=["-amount", "name"])`, others: []string{"order", "order_by"}, compile: (*scenario).sort,
			Doc: "The rows in this order; a leading minus means descending. Nulls come last in both directions. Equal rows keep their order",
		},
		{
			Name: "limit", Usage: `limit(n=10)`, others: []string{"head", "take"}, compile: (*scenario).limit,
			Doc: "The first rows of the stream. The other rows are still read, so bad ones are still rejected",
		},
		{
			Name: "rename", Usage: `rename(new="old", …)`, compile: (*scenario).rename,
			Doc: "The same columns; `old` is now called `new`. All names change at once, so two columns can swap their names",
		},
		{
			Name: "distinct", Usage: `distinct(key=[a, b])`, others: []string{"dedupe", "unique"}, compile: (*scenario).distinct,
			Doc: "The first row of each key. Without `key=`, rows must be equal in every column. Two nulls are equal",
		},
		{
			Name: "union", Usage: `union`, others: []string{"concat"}, compile: (*scenario).union,
			Doc: "The rows of all streams of `from=[a, b]`. Their columns need the same names and types, but not the same order or contract; a column can be null if it can be in one of them. Each stream keeps its order, but the streams can mix: use `sort` after `union` if the order matters",
		},
		{
			Name: "join", Usage: `join(with="airports", on="origin=iata", kind=left)`, compile: (*scenario).builtinJoin,
			Doc: "The columns of the stream, then those of the right side except the ones in `on=`. If both sides have a column `name`, the right one becomes `airports_name`. `inner` (default) sends rows without a match to `.unmatched`; `left` keeps them, with nulls; `semi` keeps the rows that have a match, `anti` those that have none, and both add no columns. A null never matches",
		},
		{
			Name: "sample", Usage: `sample(n=100)` + "`, `" + `sample(fraction=0.1, seed=7)`, compile: (*scenario).sample,
			Doc: "100 random rows, or about a tenth of the rows, in the order of the stream. The choice depends on the seed and on the position of a row in its source, so every machine picks the same rows",
		},
		{
			Name: "cast", Usage: `cast(x="int64", …)`, others: []string{"convert"}, compile: (*scenario).cast,
			Doc: "The same columns; `x` has the new type: `string bool time date duration json`, `int int8 … int64`, `uint uint8 … uint64`, `float32 float64`, `decimal(2)` with two digits behind the point. If a value does not fit the new type, the row is rejected: `1.5` is not an integer, `300` is not an int8. Text is read as in CSV files. Null stays null",
		},
		{
			Name: "explode", Usage: `explode(field="tags")`, others: []string{"unnest", "flatten"}, compile: (*scenario).explode,
			Doc: "One row for each element of the column's list, which is then a column of elements. A row whose list is empty or null gives none",
		},
	}
}

func builtinNames() []string {
	var names []string
	for _, b := range Builtins() {
		names = append(names, b.Name)
	}
	return names
}

// noKeys is for ownArgs of a step that has none.
const noKeys = ""

// reserved are the keys of every step. A column of such a name is written in backquotes.
var reserved = []string{"name", "from", "with", "on", "key", "when", "kind", "on_error"}

// builtin types a step whose name is lower case.
func (s *scenario) builtin(b *block, name lang.Value) {
	head := b.ast.Head
	all := Builtins()
	at := slices.IndexFunc(all, func(b Builtin) bool { return b.Name == name.Text })
	if at < 0 {
		candidates := builtinNames()
		if pkg := s.world.packages["."]; pkg != nil && pkg.types != nil {
			candidates = exportedFuncs(pkg.types)
		}
		hint := orElse(lang.DidYouMean(name.Text, candidates), "built in are "+strings.Join(builtinNames(), ", ")+"; a Go step begins in upper case")
		if i := slices.IndexFunc(all, func(b Builtin) bool { return contains(b.others, name.Text) }); i >= 0 {
			hint = "that step is called " + all[i].Name
		}
		s.diags.Add(lang.CodeStep, name.At(0), max(len(name.Text), 1), "unknown step %q", name.Text).WithHint("%s", hint)
		return
	}
	b.Step = &plan.Step{Kind: plan.StepKind(name.Text)}
	for _, k := range []string{"with", "on", "kind"} {
		if a := head.Arg(k); a != nil && name.Text != "join" {
			s.diags.Add(lang.CodeKey, a.KeyPos, len(k), "%s= belongs to a join, and %s is none", k, name.Text).
				WithHint("%s", orElse(columnOf(head, k), `remove it, or write @step("join", with=…, on=…)`))
		}
	}
	if a := head.Arg("key"); a != nil && name.Text != "aggregate" && name.Text != "distinct" {
		s.diags.Add(lang.CodeKey, a.KeyPos, 3, "key= belongs to aggregate and distinct, and this is %s", name.Text).
			WithHint("%s", orElse(columnOf(head, "key"), `remove it, or write @step("aggregate", key=[…], …)`))
	}
	all[at].compile(s, b)
}

// columnOf says how to name a column like a key of every step; "" where the step has no keys that
// are columns.
func columnOf(head *lang.Annotation, key string) string {
	step := head.Positional(0)
	if head.Name != "step" || step == nil || !contains([]string{"derive", "rename", "aggregate", "cast"}, step.Value.Text) {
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
			known := append(slices.DeleteFunc(slices.Clone(allowed), func(k string) bool { return k == noKeys }), "name", "from", "when", "on_error")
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

func (s *scenario) filter(b *block) {
	args := s.ownArgs(b, "where")
	b.out = b.in
	if len(args) == 0 {
		s.need(b, "where=", `@step("filter", where="delay > 0")`)
		return
	}
	if e := s.expr(args[0].Value, b.in, b.reads(), "bool"); e != nil {
		b.Step.Where = e.text
		s.stepFails(b, e.canFail)
	}
}

func (s *scenario) stepFails(b *block, fails bool) {
	if fails && len(b.fails) == 0 {
		b.fails = append(b.fails, failure{"rejected", []string{"step"}})
	}
}

func (s *scenario) selects(b *block) {
	args := s.ownArgs(b, "fields")
	if len(args) == 0 {
		s.need(b, "fields=", `@step("select", fields=["origin", "delay"])`)
		return
	}
	if b.in == nil {
		return
	}
	out := &schema{}
	out.Name = b.Name
	for _, v := range args[0].Value.Elems() {
		f := b.in.field(v.Text)
		switch {
		case f == nil:
			s.missing(v.At(0), max(len(v.Text), 1), b.Name, v.Text, b.in, b.inputs[0].block.Name)
		case out.field(v.Text) != nil:
			s.diags.Add(lang.CodeDuplicate, v.At(0), len(v.Text), "field %q twice", v.Text).WithHint("remove one of them")
		default:
			out.Fields = append(out.Fields, plain(*f))
			b.Step.Fields = append(b.Step.Fields, v.Text)
			b.setLineage(v.Text, []string{v.Text})
		}
	}
	if len(out.Fields) == 0 {
		if len(args[0].Value.Elems()) == 0 {
			s.need(b, "a field in fields=", `@step("select", fields=["origin"])`)
		}
		return
	}
	b.out = s.keep(out)
}

// plain is a field as a built-in step passes it on: rules and how files write it stay with the
// contract.
func plain(f plan.Field) plan.Field {
	f.GoName, f.Rules, f.Default, f.Optional, f.Epoch = "", nil, nil, false, ""
	return f
}

// keep seals a schema that the pipeline itself makes.
func (s *scenario) keep(sc *schema) *schema {
	if s.made == nil {
		s.made = map[string]*schema{}
	}
	s.made[sc.Name] = sc.seal()
	return sc
}

// fieldName checks the name of an output field.
func (s *scenario) fieldName(a *lang.Arg) bool {
	if !a.Column && !fieldNames.MatchString(a.Key) {
		s.diags.Add(lang.CodeValue, a.KeyPos, len(a.Key), "%q is no name of a field", a.Key).
			WithHint("write it in backquotes, `%s`=…, or in lower case, of letters, digits and _", a.Key)
		return false
	}
	return true
}

var fieldNames = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

func (s *scenario) derive(b *block) {
	args := s.ownArgs(b)
	if len(args) == 0 {
		s.need(b, "an expression", `@step("derive", hours="delay / 60")`)
	}
	if b.in == nil {
		for _, a := range args {
			s.expr(a.Value, nil, "", "") // its parameters
		}
		return
	}
	out := &schema{}
	out.Name = b.Name
	for _, f := range b.in.Fields {
		out.Fields = append(out.Fields, plain(f))
		b.setLineage(f.Name, []string{f.Name})
	}
	fails, broken := false, false
	for _, a := range args {
		e := s.expr(a.Value, b.in, b.inputs[0].block.Name, "")
		if !s.fieldName(a) || e == nil {
			broken = true
			continue
		}
		fails = fails || e.canFail
		f := plan.Field{Name: a.Key, Type: e.typ, Layout: e.layout, Stored: e.stored, Nullable: e.null}
		if old := out.field(a.Key); old != nil {
			*old = f
		} else {
			out.Fields = append(out.Fields, f)
		}
		b.setLineage(a.Key, e.fields)
		b.Step.Exprs = append(b.Step.Exprs, plan.Named{Name: a.Key, Expr: e.text, Type: e.typ})
	}
	s.stepFails(b, fails)
	if !broken {
		b.out = s.keep(out)
	}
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
