package compile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// checkKeyOrder refuses a @parallel that lets the rows of one key overtake each other on their way to a block that needs
// them in order. It needs the lineage of the columns.
func (s *scenario) checkKeyOrder(p *plan.Plan) {
	if s.diags.HasErrors() || !slices.ContainsFunc(p.Edges, func(e plan.Edge) bool { return e.Spread != "" }) {
		return
	}
	o := keyOrder{s, p, s.edgesInto(), map[string]bool{}}
	for _, b := range s.blocks {
		what, input, key := needsKeyOrder(p, b)
		if what == "" {
			continue
		}
		by := o.mixer(b, input, orderKey{columns: key})
		if by == nil {
			continue
		}
		hint := "remove that @parallel"
		if add := "key= to that @parallel, with the columns that make " + strings.Join(key, ", "); len(key) > 0 && !by.keyed() {
			hint = "give " + add
		} else if len(key) > 0 && by.right != nil && by.Step.Timed == nil {
			hint = "give broadcast=true and " + add
		}
		if !b.Endless() {
			hint += "; or sort the rows behind it"
		}
		s.diags.Add(lang.CodePlacement, b.Pos, b.ast.Head.Width(), "%s depends on the order of the rows of a key, and @parallel changes that order", what).
			Note("the @parallel is at %s", by.parallelAt.Pos).WithHint("%s", hint)
	}
}

// needsKeyOrder names what makes a block depend on the order of the rows that have one key in an input, or returns "".
func needsKeyOrder(p *plan.Plan, b *block) (what string, input int, key []string) {
	switch st := b.Step; {
	case b.upserts():
		return "mode=upsert", 0, strings.Split(b.Outside.Options["key"], ",")
	case st == nil:
		return "", 0, nil
	case st.Timed != nil && st.Timed.Latest:
		return "latest=true", 1, p.SpreadBy(&b.Block, 1)
	case st.Kind == plan.StepKeyed:
		return "a step with state", 0, st.Key
	default:
		return picksByOrder(st), 0, st.Key
	}
}

func (b *block) upserts() bool {
	return b.Kind == plan.KindSink && b.Outside != nil && b.Outside.Options["mode"] == "upsert"
}

// orderKey has the columns of a stream that make the key of a later block.
type orderKey struct {
	columns []string
	unknown bool // a Go step may make it of any column
}

type keyOrder struct {
	*scenario
	p       *plan.Plan
	into    map[string][]plan.Edge
	visited map[string]bool
}

// mixer returns a step whose slices share the rows of a key before they get to an input of a block, or nil.
func (o *keyOrder) mixer(b *block, input int, key orderKey) *block {
	visit := fmt.Sprint(b.Name, " ", input, key)
	if o.visited[visit] {
		return nil
	}
	o.visited[visit] = true
	other := func(column string) bool { return !key.unknown && !slices.Contains(key.columns, column) }
	for _, e := range o.into[b.Name] {
		switch from := o.byName[e.From]; {
		case e.Input != input:
		case e.Spread == plan.SpreadEven, e.Spread == plan.SpreadKey && slices.ContainsFunc(o.p.SpreadBy(&b.Block, input), other):
			return b
		case e.Port != "":
			if by := o.mixer(from, 0, key); by != nil {
				return by
			}
		case keepsOrder(from.Step):
			if by := o.mixer(from, 0, key.before(from)); by != nil {
				return by
			}
		}
	}
	return nil
}

// keepsOrder reports whether the order of a step's rows is that of its input. The others make rows in an order of their own.
func keepsOrder(st *plan.Step) bool {
	return st != nil && (st.Kind == plan.StepDistinct || !st.Gathers() && (st.Timed == nil || st.Timed.Latest))
}

// before returns the key in the input of a step.
func (k orderKey) before(b *block) orderKey {
	in := orderKey{unknown: k.unknown}
	for _, column := range k.columns {
		refs, known := b.fromFields[column]
		in.unknown = in.unknown || !known
		for _, r := range refs {
			in.columns = appendNew(in.columns, r.field)
		}
	}
	return in
}
