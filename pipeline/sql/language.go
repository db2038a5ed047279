package sql

import (
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// corrected returns right, which a frozen query replaces with released.
func corrected(right, released *logical.Expr, fault string) *logical.Expr {
	c := *right
	c.Released = &logical.Correction{Expr: released, Fault: fault}
	c.IsCorrected = true
	return &c
}

const unfreezeHint = `a stream of language 0.4, and a pipeline for a cluster of 0.4, keep the results of that release; @language("0.5") corrects them, but a stream must then drop its state`

// chooseForm replaces the corrected parts of an expression if the query is frozen.
func (b *binder) chooseForm(s *logical.Expr) *logical.Expr {
	return s.Rewrite(func(part *logical.Expr) *logical.Expr {
		if !b.Frozen || !part.IsCorrected {
			return part
		}
		old := part.Released
		if old == nil {
			return nil
		}
		b.differsIf(old.Fault != "", &Difference{Message: old.Fault, Hint: unfreezeHint}, part.At)
		return b.chooseForm(old.Expr)
	})
}

// settle applies the settings to an expression that has just been bound.
func (b *binder) settle(s *logical.Expr) *logical.Expr {
	s = b.chooseForm(s)
	if b.ExactTypes {
		return asWritten(asUnsigned(s))
	}
	b.differsIf(losesLargeValues(s), signedResult, s.At)
	s = asSigned(s)
	if s.Op == logical.OpColumn || s.Op == logical.OpNull && s.Type == types.Float32 || s.Op == logical.OpSubquery || !s.Type.IsNumber() || s.Type == types.Uint(64) || s.Precise != types.Null {
		return s
	}
	const maxNarrowScale = 12 // With more places, 18 digits cannot hold a million.
	if s.Type.Scale > maxNarrowScale && s.Call != nil && !plan.IsWide(s.PlanType) && s.Type.Digits > plan.MaxDigits && !b.Frozen {
		s = callAs(s.At, "$widen", s.Type, s)
	}
	widened := s.As(releasedNumber(logical.PlanTypeOf(s)))
	widened.Precise = s.Type
	return widened
}

// releasedNumber returns the type that language 0.4 gives to a computed number.
func releasedNumber(planType string) types.Type {
	if scale, ok := plan.Scale(planType); ok {
		return types.Decimal(plan.Digits(planType), scale)
	}
	if plan.IsInteger(planType) {
		return types.Int64
	}
	return types.Float64
}

// warnOfHiddenTypes reports the operations that would treat a column differently if they knew its type.
func (b *binder) warnOfHiddenTypes(r logical.Relation) {
	hiddenKind := func(c *logical.Column) types.Kind {
		if c == nil || c.Origin.Table == nil {
			return types.NullKind
		}
		if f := c.Origin.Table.Fields[c.Origin.Field]; f.Type != "duration" || f.Storage().IsClock() {
			if kind := stored.TypeOf(f.Shape()).Kind; kind != c.Type.Kind {
				return kind
			}
		}
		return types.NullKind
	}
	warnIf := func(applies bool, at offset, message string) {
		b.differsIf(applies, &Difference{Message: message, Hint: `write @language("0.5"), and cast the column where its text is meant`}, at)
	}
	const asText = "these intervals are treated as text, so that 10 days come before 2 days"
	check := func(s *logical.Expr) bool {
		has := func(kind types.Kind) bool {
			return slices.ContainsFunc(s.Args, func(a *logical.Expr) bool { return hiddenKind(a.Column) == kind })
		}
		hasCapitals := slices.ContainsFunc(s.Args, func(a *logical.Expr) bool { return a.Literal != strings.ToLower(a.Literal) })
		warnIf(hiddenKind(s.Column) == types.IntervalKind, s.At, asText)
		warnIf(has(types.TimeKind) && logical.Infix(s) == "+", s.At, "this time of day is treated as a duration, so it can exceed 24 hours")
		warnIf(has(types.UUIDKind) && s.Type == types.Boolean && hasCapitals, s.At, "this UUID is treated as text in lower case")
		return false
	}
	logical.Walk(r, func(node logical.Relation) {
		for _, s := range logical.Expressions(node) {
			s.Contains(check)
		}
		if o, ok := node.(*logical.Order); ok {
			warnIf(slices.ContainsFunc(o.Keys, func(k logical.SortKey) bool { return hiddenKind(k.Column) == types.IntervalKind }), o.At, asText)
		}
	})
}

// newKinds lists the kinds of which release 0.4 saw some columns only as the texts, durations, timestamps or JSON that hold them.
var newKinds = []types.Kind{types.UUIDKind, types.TimeKind, types.IntervalKind, types.DateKind, types.EnumKind, types.BinaryKind, types.ListKind}

// bindInLanguage binds a query. One of language 0.4 may rely on a column's old type, as upper(uuid) does. It then gets as few
// of the old types as possible, and a frozen query gets all.
func (b *binder) bindInLanguage(stmt *syntax.Query) (query, error) {
	first, second := []types.Kind(nil), newKinds
	if b.Frozen {
		first, second = second, first
	}
	q, err := b.bindStatement(stmt, first)
	if _, isMistake := errors.AsType[*Error](err); !isMistake || b.ExactTypes {
		return q, err
	}
	q, secondErr := b.bindStatement(stmt, second)
	if secondErr != nil {
		return query{}, err
	}
	for _, kind := range second {
		fewer := slices.DeleteFunc(slices.Clone(second), func(k types.Kind) bool { return k == kind })
		if better, err := b.bindStatement(stmt, fewer); err == nil {
			q, second = better, fewer
		}
	}
	return q, nil
}

// withDeclaredTypes gives the results of aggregates, windows and unions their full types.
func (b *binder) withDeclaredTypes(q query) query {
	derived, usesKernels := logical.SetOf(), false
	logical.Walk(q.rel, func(r logical.Relation) {
		usesKernels = usesKernels || slices.ContainsFunc(logical.Expressions(r), func(s *logical.Expr) bool { return s.NeedsTree })
		if d, ok := r.(*logical.Derive); ok {
			for i, c := range d.Columns {
				if d.Values[i].Op != logical.OpColumn {
					derived.Add(c)
				}
			}
		}
	})
	declared := &logical.Derive{In: q.rel}
	outputs := slices.Clone(q.outputs)
	for i, o := range outputs {
		t := o.column.Type
		isImplied := t == types.Boolean || t == types.Int64 || t == types.Float64 || t == types.Text || logical.IsSampled(t)
		if o.column.Origin.Table != nil || derived.Has[o.column] || isImplied || !b.NeedsDeclaration(t) && (!usesKernels || !t.IsNested() && t != types.Binary && t != types.UUID) {
			continue
		}
		value := retyped(logical.ColumnRef(o.column, 0), t)
		value.NeedsTree = true
		outputs[i].column = new(*o.column)
		declared.Columns = append(declared.Columns, outputs[i].column)
		declared.Values = append(declared.Values, value)
	}
	if declared.Columns == nil {
		return q
	}
	return query{rel: declared, outputs: outputs}
}
