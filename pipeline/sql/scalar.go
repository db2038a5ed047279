package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
)

// column is a column of a relation. Columns are identified by their address, and get unique names only when they are
// lowered.
type column struct {
	hint string // the name that it should have if possible
	typ  types.Type
	// nullable is set later if the column turns out to be on the optional side of an outer join. Being true in too many
	// places only costs time.
	nullable bool
	origin   origin // zero for a computed column
	written  string // the call of an aggregate or window function that computes it, as the query has it
}

// op is the operation of a scalar. Only those that the optimizer must recognize have their own.
type op int

const (
	opCall op = iota
	opColumn
	opNull
	opText     // a string literal
	opNumber   // a numeric literal
	opConstant // any other literal
	opParam
	opAnd
	opOr
	opNot
	opEqual
	opSame   // IS NOT DISTINCT FROM
	opIsNull // the only operation besides opSame that never returns null
	opSubquery
)

// scalar is an expression. It is immutable, and one node may be the argument of several others.
type scalar struct {
	op   op
	typ  types.Type
	args []*scalar

	call     *registry.Call // nil for a column, a constant or a subquery
	column   *column        // for opColumn
	subquery *subquery      // for opSubquery
	literal  string         // the value of an opText, or the digits of an opNumber
	span     *types.Span    // the value of a literal interval
	spelling string         // of a constant or a parameter, in a plan

	planType string     // in which the engine computes a call
	precise  types.Type // the type before language 0.4 widened it, or Null
	released *correction

	returnsNull bool // even if no argument is null
	canFail     bool // it or an argument can reject a row
	constant    bool // it has the same value in all rows
	isCorrected bool // it or an argument has a released form
	needsTree   bool // plan version 4 cannot express it
	size        int  // the number of operations that it would have in plan version 4, up to maxParts+1

	at      offset
	written string // its text in the query, unless it has been generated
}

// function returns the name of a call, and "" for any other expression.
func (s *scalar) function() string {
	if s.call == nil {
		return ""
	}
	return s.call.Name
}

func columnRef(c *column, at offset) *scalar {
	return &scalar{op: opColumn, column: c, typ: c.typ, size: 1, at: at}
}

// with returns a copy of s with another operation.
func (s *scalar) with(op op) *scalar {
	c := *s
	c.op = op
	return &c
}

// as returns a copy of s with a more specific type.
func (s *scalar) as(typ types.Type) *scalar {
	c := *s
	c.typ = typ
	return &c
}

// maxRevisited is the size up to which a traversal does not remember the nodes that it has seen.
const maxRevisited = 256

// memoized returns a recursive function that visits a large shared node only once.
func memoized[T any](f func(s *scalar, recur func(*scalar) T) T) (visit func(*scalar) T) {
	var results map[*scalar]T
	return func(s *scalar) T {
		if s.size <= maxRevisited {
			return f(s, visit)
		}
		if results == nil {
			results = map[*scalar]T{}
		}
		if _, ok := results[s]; !ok {
			results[s] = f(s, visit)
		}
		return results[s]
	}
}

func hasFloat(list []*scalar) bool {
	return slices.ContainsFunc(list, func(s *scalar) bool { return s.typ.Kind == types.FloatKind })
}

func (s *scalar) nullable() bool {
	return memoized(func(s *scalar, nullable func(*scalar) bool) bool {
		switch s.op {
		case opColumn:
			return s.column.nullable
		case opIsNull, opSame:
			return false
		}
		return s.returnsNull || slices.ContainsFunc(s.args, nullable)
	})(s)
}

func (s *scalar) equal(t *scalar) bool { return equalTrees(s, t, map[*scalar]*scalar{}) }

func equalTrees(s, t *scalar, known map[*scalar]*scalar) bool {
	if s == t || known[s] == t {
		return true
	}
	isEqual := s.hasOperationOf(t) && slices.EqualFunc(s.args, t.args, func(a, b *scalar) bool { return equalTrees(a, b, known) })
	if isEqual && s.size > maxRevisited {
		known[s] = t
	}
	return isEqual
}

func (s *scalar) hasOperationOf(t *scalar) bool {
	if s.call == nil || t.call == nil {
		return s.op == t.op && s.spelling == t.spelling && s.column == t.column && s.subquery == t.subquery
	}
	if s.call.Body == "" || s.call.Name == "$retype" {
		return s.call.Name == t.call.Name && s.typ == t.typ
	}
	return s.op == t.op && s.call.Body == t.call.Body
}

// contains reports whether s or any part of it satisfies f.
func (s *scalar) contains(f func(*scalar) bool) bool {
	return memoized(func(s *scalar, contains func(*scalar) bool) bool {
		return f(s) || slices.ContainsFunc(s.args, contains)
	})(s)
}

// rewrite replaces the outermost parts of s for which f returns a result. That result must have the same type.
func (s *scalar) rewrite(f func(*scalar) *scalar) *scalar {
	return memoized(func(s *scalar, rewrite func(*scalar) *scalar) *scalar {
		if replaced := f(s); replaced != nil {
			return replaced
		}
		if len(s.args) == 0 {
			return s
		}
		c := *s
		c.setArgs(mapAll(s.args, rewrite))
		return &c
	})(s)
}

// setArgs also sets the properties that a new node takes from its arguments.
func (s *scalar) setArgs(args []*scalar) {
	s.args = args
	s.constant = s.call != nil && !s.call.Volatile
	s.needsTree = s.call != nil && s.call.Body == ""
	s.isCorrected = s.released != nil
	s.size = 1
	uses := make([]int, len(args))
	if s.call != nil {
		uses = s.call.Body.Uses(len(args))
	}
	for i, a := range args {
		s.constant = s.constant && a.constant
		s.canFail = s.canFail || a.canFail
		s.isCorrected = s.isCorrected || a.isCorrected
		s.needsTree = s.needsTree || a.needsTree
		s.size = min(s.size+max(uses[i], 1)*a.size, maxParts+1)
	}
}

func rewriteAll(list []*scalar, f func(*scalar) *scalar) []*scalar {
	out := make([]*scalar, len(list))
	for i, s := range list {
		out[i] = s.rewrite(f)
	}
	return out
}

// replacing returns the function for rewrite that replaces each column in from with the corresponding one in to.
func replacing(from, to []*column) func(*scalar) *scalar {
	return func(s *scalar) *scalar {
		if i := slices.Index(from, s.column); i >= 0 {
			return columnRef(to[i], s.at)
		}
		return nil
	}
}
