package sql

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// Settings holds the choices on which the meaning of a query, or the form of its plan, depends.
type Settings struct {
	// ExactTypes is false for language 0.4. There, a computed number has 64 bits or 18 or 38 digits, and an interval without
	// months is a duration.
	ExactTypes bool
	// Frozen gives a query that release 0.4 accepted the steps that it had there, even where they are wrong for some values.
	// Checkpoints and clusters of that release need them.
	Frozen bool
	// Postgres chooses PostgreSQL's meaning where DuckDB has another.
	Postgres  bool
	Streaming bool
}

// correction is the form that an expression had in release 0.4.
type correction struct {
	*scalar
	fault string // what it gets wrong without failing, or ""
}

// corrected returns right, which a frozen query replaces with released.
func corrected(right, released *scalar, fault string) *scalar {
	c := *right
	c.released = &correction{released, fault}
	c.isCorrected = true
	return &c
}

const unfreezeHint = `a stream of language 0.4, and a pipeline for a cluster of 0.4, keep the results of that release; write @language("0.5") to correct them`

// chooseForm replaces the corrected parts of an expression if the query is frozen.
func (b *binder) chooseForm(s *scalar) *scalar {
	return s.rewrite(func(part *scalar) *scalar {
		if !b.Frozen || !part.isCorrected {
			return part
		}
		old := part.released
		if old == nil {
			return nil
		}
		b.differsIf(old.fault != "", &Difference{Message: old.fault, Hint: unfreezeHint}, part.at)
		return b.chooseForm(old.scalar)
	})
}

// settle applies the settings to an expression that has just been bound.
func (b *binder) settle(s *scalar) *scalar {
	s = b.chooseForm(s)
	if b.ExactTypes {
		return asWritten(s)
	}
	if s.op == opColumn || s.op == opNull && s.typ == types.Float32 || s.op == opSubquery || !s.typ.IsNumber() || s.typ == types.Uint(64) || s.precise != types.Null {
		return s
	}
	const maxNarrowScale = 12 // With more places, 18 digits cannot hold a million.
	if s.typ.Scale > maxNarrowScale && s.call != nil && !plan.IsWide(s.planType) && s.typ.Digits > plan.MaxDigits && !b.Frozen {
		s = callAs(s.at, "$widen", s.typ, s)
	}
	widened := s.as(releasedNumber(planTypeOf(s)))
	widened.precise = s.typ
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
func (b *binder) warnOfHiddenTypes(r relation) {
	check := func(at offset, c *column) {
		if c != nil && c.origin.table != nil && c.origin.table.Fields[c.origin.field].Stored == plan.Interval {
			message := fmt.Sprintf("the intervals in column %q are treated as text, so that 10 days come before 2 days", c.hint)
			b.differsIf(true, &Difference{Message: message, Hint: `write @language("0.5"), and cast them where text is meant`}, at)
		}
	}
	walk(r, func(node relation) {
		for _, s := range expressions(node) {
			for _, c := range columnsOf(s) {
				check(s.at, c)
			}
		}
		if o, ok := node.(*order); ok {
			for _, k := range o.keys {
				check(o.at, k.column)
			}
		}
	})
}

// needsDeclaration reports whether the steps that compute a column would not give it its type on their own.
func (s Settings) needsDeclaration(t types.Type) bool {
	return s.ExactTypes || !s.Frozen && t == types.Uint(64) || needsKernels(t) || t.Contains(types.UUIDKind)
}

// withDeclaredTypes gives the results of aggregates, windows and unions their full types.
func (s Settings) withDeclaredTypes(q query) query {
	derived, usesKernels := setOf(), false
	walk(q.rel, func(r relation) {
		usesKernels = usesKernels || slices.ContainsFunc(expressions(r), func(s *scalar) bool { return s.needsTree })
		if d, ok := r.(*derive); ok {
			for i, c := range d.columns {
				if d.values[i].op != opColumn {
					derived.add(c)
				}
			}
		}
	})
	declared := &derive{in: q.rel}
	outputs := slices.Clone(q.outputs)
	for i, o := range outputs {
		t := o.column.typ
		isImplied := t == types.Boolean || t == types.Int64 || t == types.Float64 || t == types.Text || isSampled(t)
		if o.column.origin.table != nil || derived.has[o.column] || isImplied || !s.needsDeclaration(t) && (!usesKernels || !t.IsNested() && t != types.Binary) {
			continue
		}
		value := retyped(columnRef(o.column, 0), t)
		value.needsTree = true
		outputs[i].column = new(*o.column)
		declared.columns = append(declared.columns, outputs[i].column)
		declared.values = append(declared.values, value)
	}
	if declared.columns == nil {
		return q
	}
	return query{rel: declared, outputs: outputs}
}
