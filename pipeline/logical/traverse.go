package logical

import (
	"slices"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slicesx"
)

// maxRevisited is the size up to which a traversal does not remember the nodes that it has seen.
const maxRevisited = 256

// Memoized returns a recursive function that visits a large shared node only once.
func Memoized[T any](f func(s *Expr, recur func(*Expr) T) T) (visit func(*Expr) T) {
	var results map[*Expr]T
	return func(s *Expr) T {
		if s.Size <= maxRevisited {
			return f(s, visit)
		}
		mapsx.Init(&results)
		if _, ok := results[s]; !ok {
			results[s] = f(s, visit)
		}
		return results[s]
	}
}

// Nullable reports whether s can be null.
func (s *Expr) Nullable() bool {
	return Memoized(func(s *Expr, nullable func(*Expr) bool) bool {
		switch s.Op {
		case OpColumn:
			return s.Column.Nullable
		case OpIsNull, OpSame:
			return false
		}
		return s.ReturnsNull || slices.ContainsFunc(s.Args, nullable)
	})(s)
}

// Equal reports whether two expressions apply the same operations to the same values.
func (s *Expr) Equal(t *Expr) bool { return equalTrees(s, t, map[*Expr]*Expr{}) }

func equalTrees(s, t *Expr, known map[*Expr]*Expr) bool {
	if s == t || known[s] == t {
		return true
	}
	isEqual := s.hasOperationOf(t) && slices.EqualFunc(s.Args, t.Args, func(a, b *Expr) bool { return equalTrees(a, b, known) })
	if isEqual && s.Size > maxRevisited {
		known[s] = t
	}
	return isEqual
}

func (s *Expr) hasOperationOf(t *Expr) bool {
	if s.Node != nil && t.Node != nil && s.Op != OpColumn {
		return s.At == t.At && s.Node.HasOperationOf(t.Node) // Steps may differ in their rules for nulls.
	}
	if s.Call == nil || t.Call == nil {
		return s.Op == t.Op && s.Spelling == t.Spelling && s.Column == t.Column && s.Subquery == t.Subquery
	}
	if s.Call.Body == "" || s.Call.Name == "$retype" {
		return s.Call.Name == t.Call.Name && s.Type == t.Type
	}
	return s.Op == t.Op && s.Call.Body == t.Call.Body
}

// Contains reports whether s or any part of it satisfies f.
func (s *Expr) Contains(f func(*Expr) bool) bool {
	return Memoized(func(s *Expr, contains func(*Expr) bool) bool {
		return f(s) || slices.ContainsFunc(s.Args, contains)
	})(s)
}

// Rewrite replaces the outermost parts of s for which f returns a result. That result must have the same type.
func (s *Expr) Rewrite(f func(*Expr) *Expr) *Expr {
	return Memoized(func(s *Expr, rewrite func(*Expr) *Expr) *Expr {
		if replaced := f(s); replaced != nil {
			return replaced
		}
		if len(s.Args) == 0 {
			return s
		}
		c := *s
		c.SetArgs(slicesx.Map(s.Args, rewrite))
		return &c
	})(s)
}

// RewriteAll calls Rewrite for each expression.
func RewriteAll(list []*Expr, f func(*Expr) *Expr) []*Expr {
	out := make([]*Expr, len(list))
	for i, s := range list {
		out[i] = s.Rewrite(f)
	}
	return out
}

// Replacing returns the function for Rewrite that replaces each column in from with the corresponding one in to.
func Replacing(from, to []*Column) func(*Expr) *Expr {
	return func(s *Expr) *Expr {
		if i := slices.Index(from, s.Column); i >= 0 {
			ref := ColumnRef(to[i], s.At)
			ref.Node = s.Node
			return ref
		}
		return nil
	}
}
