package logical

import (
	"cmp"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
)

// Label returns an expression for people to read: as the query has it, as far as it comes from there.
func (s *Expr) Label() string {
	switch {
	case s.Written != "":
		return strings.Join(strings.Fields(s.Written), " ")
	case s.Op == OpColumn:
		return cmp.Or(s.Column.Written, s.Column.Hint)
	case s.Op == OpNull:
		return "NULL"
	case s.Op == OpText:
		return types.Quote(s.Literal, "'")
	case s.Call == nil:
		return cmp.Or(s.Literal, s.Spelling)
	case s.Size > maxRevisited:
		return "…"
	}
	args := slicesx.Map(s.Args, (*Expr).Label)
	switch name := s.Call.Name; {
	case s.Op == OpAnd || s.Op == OpOr:
		return "(" + strings.Join(args, " "+strings.ToUpper(name[1:])+" ") + ")"
	case name == "$retype" || name == registry.Convert || name == registry.Cast || name == registry.SortKey:
		return args[0]
	case len(args) == 2 && !strings.ContainsFunc(name, unicode.IsLetter):
		return strings.Join(args, " "+name+" ")
	default:
		return strings.TrimPrefix(name, "$") + "(" + strings.Join(args, ", ") + ")"
	}
}

// LabelOfAll returns the Label of a conjunction.
func LabelOfAll(conditions []*Expr) string {
	return strings.Join(slicesx.Map(conditions, (*Expr).Label), " AND ")
}
