package graph

import (
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
)

// StoredOf returns the plan.Field.Stored value for the result of an expression. A value that is passed through keeps
// its storage, and a timestamp that is shifted or truncated keeps its time zone.
func StoredOf(n *expr.Node, in *Schema) string {
	if n.Field != nil {
		return n.Field.Stored
	}
	if n.Layout() != "" {
		return ""
	}
	field := func(n *expr.Node) *plan.Field { return &plan.Field{Type: n.PlanType(), Stored: StoredOf(n, in)} }
	if n.Zoned != nil {
		plain := *n
		plain.Zoned = nil
		s := field(&plain).Storage()
		if *n.Zoned == (s.Zone == plan.Local || s.Int96) {
			s = plan.Storage{Unit: s.Unit, Zone: map[bool]string{false: plan.Local}[*n.Zoned]}
		}
		return s.Stored("time")
	}
	if n.Op == expr.OpCall && (n.Kind == expr.Time || n.Kind == expr.Duration) {
		if m, ok := n.Args[0].Member(in.Fields); ok && (m.Column.TypedMembers || !n.Args[0].IsJSONMember()) && m.Shape.Type == n.PlanType() {
			return m.Shape.Stored
		}
	}
	switch {
	case n.IsSQLCall():
		return n.Stored
	case n.Op == expr.OpField:
		return in.Field(n.Name).Stored
	case n.Op == expr.OpIf || n.Op == expr.OpElse:
		a, b := n.Args[len(n.Args)-2], n.Args[len(n.Args)-1]
		if a.Op == expr.OpNull {
			a = b
		} else if b.Op == expr.OpNull {
			b = a
		}
		return field(a).MergeStored(field(b))
	case n.Kind == expr.Time && (n.Op == expr.OpAdd || n.Op == expr.OpSub):
		s := plan.Storage{Unit: time.Microsecond}
		for _, arg := range n.Args {
			storage := field(arg).Storage()
			if storage.Unit == time.Nanosecond {
				s.Unit = storage.Unit
			}
			if arg.Kind == expr.Time {
				s.Zone = storage.Zone
			}
		}
		return s.Stored("time")
	case n.Op == expr.OpCall && (n.Name == "local" || n.Name == "utc" || n.Name == "addMonths"):
		s := field(n.Args[0]).Storage()
		if n.Name != "addMonths" {
			s.Zone = map[string]string{"local": plan.Local}[n.Name]
		}
		return s.Stored("time")
	case n.Op == expr.OpCall && n.Name == "truncate" && n.Kind == expr.Time:
		return plan.Storage{Unit: time.Microsecond, Zone: field(n.Args[0]).Storage().Zone}.Stored("time")
	}
	return ""
}
