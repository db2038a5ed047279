package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/vector"
)

// infix returns the name of a strict operation of two values, such as "+" or "<=", or "" for any other expression.
func infix(s *scalar) string {
	if s.call == nil || !s.call.Strict || len(s.args) != 2 {
		return ""
	}
	return s.call.Name
}

// isStrict reports whether an operation is null if any of its operands is, and can fail only by an overflow.
func isStrict(s *scalar) bool {
	if name := s.function(); (name == "%" || name == "mod") && isInteger(s.typ) {
		return s.args[1].op == opNumber && strings.ContainsAny(s.args[1].literal, "123456789")
	}
	return s.op == opNot || infix(s) != ""
}

// mayMove reports whether a condition may be applied to rows that it would not see in its written place. That is not
// so for a cast, for example, because a join may be what removes the texts that are not numbers.
func mayMove(c *scalar) bool {
	return !c.canFail || c.size <= maxParts && (isStrict(c) || c.op == opAnd || c.op == opOr) && allMayMove(c.args)
}

func allMayMove(conditions []*scalar) bool {
	return !slices.ContainsFunc(conditions, func(c *scalar) bool { return !mayMove(c) })
}

// partition splits conditions into those that may move and satisfy f, and the others.
func partition(conditions []*scalar, f func(*scalar) bool) (moved, kept []*scalar) {
	for _, c := range conditions {
		if mayMove(c) && f(c) {
			moved = append(moved, c)
		} else {
			kept = append(kept, c)
		}
	}
	return moved, kept
}

// rejectsNulls reports whether a condition cannot be true for a row in which all the given columns are null.
func (set *columnSet) rejectsNulls(c *scalar) bool {
	switch {
	case c.op == opAnd:
		return slices.ContainsFunc(c.args, set.rejectsNulls)
	case c.op == opOr:
		return set.rejectsNulls(c.args[0]) && set.rejectsNulls(c.args[1])
	case c.op == opNot && c.args[0].op == opIsNull:
		return set.makesNull(c.args[0].args[0])
	}
	return set.makesNull(c)
}

func (set *columnSet) makesNull(s *scalar) bool {
	if isInList(s) {
		return set.makesNull(s.args[0])
	}
	return set.has[s.column] || s.size <= maxParts && isStrict(s) && slices.ContainsFunc(s.args, set.makesNull)
}

// withoutDuplicates returns the first of each group of equal conditions.
func withoutDuplicates(conditions []*scalar) (unique []*scalar) {
	for _, c := range conditions {
		if !slices.ContainsFunc(unique, c.equal) {
			unique = append(unique, c)
		}
	}
	return unique
}

// cheapestFirst sorts conditions so that those that search texts see the fewest rows. A condition that can fail keeps its
// place, because the earlier ones may guard it.
func cheapestFirst(conditions []*scalar) []*scalar {
	cost := func(c *scalar) int {
		return vector.Bit(c.contains(func(part *scalar) bool {
			return part.op == opCall && !isInList(part) && slices.ContainsFunc(part.args, func(a *scalar) bool { return !a.constant && areHeldAlike(a.typ, types.Text) })
		}))
	}
	end := slices.IndexFunc(conditions, func(c *scalar) bool { return c.canFail })
	if end < 0 {
		end = len(conditions)
	}
	slices.SortStableFunc(conditions[:end], func(a, b *scalar) int { return cost(a) - cost(b) })
	return conditions
}

// isInList reports whether an expression is IN with a list of literals.
func isInList(s *scalar) bool { return s.function() == "$in" }

func factorAll(conditions []*scalar) (factors []*scalar) {
	for _, c := range conditions {
		factors = append(factors, factor(c)...)
	}
	return factors
}

// factor splits a condition into conditions that must all hold. It takes those out of an OR that all its
// alternatives have, because they are often the keys of a join.
func factor(c *scalar) []*scalar {
	if c.op == opAnd {
		return slices.Concat(factor(c.args[0]), factor(c.args[1]))
	}
	if c.op != opOr {
		return []*scalar{c}
	}
	alternatives := operands(opOr, c)
	common := slices.DeleteFunc(operands(opAnd, alternatives[0]), func(part *scalar) bool {
		return !mayMove(part) || slices.ContainsFunc(alternatives, func(a *scalar) bool { return !slices.ContainsFunc(operands(opAnd, a), part.equal) })
	})
	if len(common) == 0 {
		return []*scalar{c}
	}
	for i, a := range alternatives {
		rest := slices.DeleteFunc(operands(opAnd, a), func(part *scalar) bool { return slices.ContainsFunc(common, part.equal) })
		if len(rest) == 0 {
			return common
		}
		alternatives[i] = and(rest...)
	}
	return append(common, or(alternatives...))
}

// implied returns a condition on some columns that follows from an OR over several tables, or nil.
func implied(c *scalar, columns *columnSet) *scalar {
	if c.op != opOr {
		return nil
	}
	alternatives := operands(opOr, c)
	for i, a := range alternatives {
		own, _ := partition(operands(opAnd, a), columns.covers)
		if len(own) == 0 {
			return nil
		}
		alternatives[i] = and(own...)
	}
	return or(alternatives...)
}
