package plan

import (
	"maps"
	"slices"
	"strings"
)

// OriginsOf describes how the steps before a stateful step compute each input column that its state depends on. A
// description is a digest, followed by the parameters that it uses, as ${param}. Filters and the names of the columns
// on the way do not change it. The parameters of the step's own expressions have entries too, named $param.
//
// The digests are stored and compared with those of later runs, so their definition must not change.
func (t OriginTracer) OriginsOf(b *Block) map[string]string {
	if b.Step == nil {
		return nil
	}
	origins := map[string]string{}
	for input, schema := range b.In {
		for _, f := range t.p.Schemas[schema].Fields {
			if !b.Step.stateDependsOn(f.Name) {
				continue
			}
			name := f.Name
			if input > 0 {
				name += " on the right"
			}
			origins[name] = t.ofInput(b, input, f.Name).String()
		}
	}
	for _, e := range b.Step.Exprs {
		for _, name := range t.p.paramsIn(e.Expr) {
			origins["$"+name] = "${" + name + "}"
		}
	}
	return origins
}

// stateDependsOn reports whether values of an input column are compared or combined with stored ones. A column that a
// step only stores and emits again is not.
func (s *Step) stateDependsOn(column string) bool {
	if s.Kind == StepDistinct && len(s.Key) == 0 {
		return true
	}
	used := slices.Clone(s.Key)
	for _, by := range s.By {
		used = append(used, strings.TrimPrefix(by, "-"))
	}
	for _, on := range s.On {
		used = append(used, on.Left, on.Right)
	}
	for i := 0; s.Timed != nil && i < len(s.Timed.Times); i++ {
		used = append(used, s.Timed.Times[i].Column)
	}
	for i := 0; s.Kind != StepJoin && i < len(s.Exprs); i++ {
		used = append(used, bareTokens(s.Exprs[i].Expr)...)
	}
	return slices.Contains(used, column)
}

// bareTokens is like tokens, but no name has backquotes, and there are no redundant parentheses.
func bareTokens(expression string) []string {
	all := stripRedundantParens(tokens(expression))
	for i := range all {
		all[i] = strings.Trim(all[i], "`")
	}
	return all
}

func (p *Plan) paramsIn(expression string) (names []string) {
	for _, ref := range paramInExpr.FindAllStringSubmatch(expression, -1) {
		if slices.ContainsFunc(p.Params, func(x Param) bool { return x.Name == ref[1] }) {
			names = append(names, ref[1])
		}
	}
	return names
}

// origin identifies the computation of a column from the columns of the sources.
type origin struct {
	digest string
	params []string // sorted
}

func (o origin) String() string {
	text := o.digest
	for _, name := range o.params {
		text += " ${" + name + "}"
	}
	return text
}

// OriginTracer traces each column of a plan at most once, however many steps depend on it.
type OriginTracer struct {
	p       *Plan
	lineage map[ColumnRef][]ColumnRef
	traced  map[ColumnRef]origin
}

// NewOriginTracer indexes the lineage of a plan.
func NewOriginTracer(p *Plan) OriginTracer {
	t := OriginTracer{p: p, lineage: map[ColumnRef][]ColumnRef{}, traced: map[ColumnRef]origin{}}
	for _, c := range p.Columns {
		t.lineage[ColumnRef{c.Block, c.Field}] = c.From
	}
	return t
}

func (t OriginTracer) ofInput(b *Block, input int, column string) origin {
	var producers []ColumnRef
	for _, e := range t.p.Edges {
		if e.To == b.Name && e.Input == input {
			producers = append(producers, ColumnRef{e.From, column})
		}
	}
	return t.ofAny(producers)
}

// ofAny returns the origin of a column that has the values of other columns.
func (t OriginTracer) ofAny(columns []ColumnRef) origin {
	digests := map[string]bool{}
	var all origin
	for _, c := range columns {
		o := t.of(c)
		digests[o.digest] = true
		all = origin{o.digest, sortedUnion(all.params, o.params)}
	}
	if len(digests) > 1 {
		all.digest = shortDigest(strings.Join(slices.Sorted(maps.Keys(digests)), " "))
	}
	return all
}

func (t OriginTracer) of(c ColumnRef) origin {
	if o, ok := t.traced[c]; ok {
		return o
	}
	from, isDerived := t.lineage[c]
	var o origin
	if expression := t.expressionOf(c); expression != "" {
		o = t.ofExpression(expression, from)
	} else if isDerived {
		o = t.ofAny(from)
	} else {
		o.digest = shortDigest(c.Field)
	}
	t.traced[c] = o
	return o
}

// expressionOf returns "" for a column that its block copies, or that a program or a model computes.
func (t OriginTracer) expressionOf(c ColumnRef) string {
	b := t.p.Find(c.Block)
	if b == nil || b.Step == nil || b.Step.Kind == StepRename || b.Step.Kind == StepJoin {
		return ""
	}
	for _, e := range slices.Concat(b.Step.Formulas, b.Step.Exprs) {
		if e.Name != c.Field {
			continue
		}
		if b.Step.Kind == StepCast {
			return e.Type + "(" + e.Expr + ")"
		}
		return e.Expr
	}
	return ""
}

func (t OriginTracer) ofExpression(expression string, from []ColumnRef) origin {
	parts, params := bareTokens(expression), sortedUnion(t.p.paramsIn(expression), nil)
	for i, token := range parts {
		at := slices.IndexFunc(from, func(c ColumnRef) bool { return c.Field == token })
		if at < 0 {
			continue
		}
		o := t.of(from[at])
		if len(parts) == 1 {
			return o
		}
		parts[i], params = o.digest, sortedUnion(params, o.params)
	}
	return origin{shortDigest(strings.Join(parts, " ")), params}
}

func sortedUnion(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
