package eval

import (
	"math"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// The functions in this file read members from a vector.Nested. Each has a fallback that works on JSON text and
// defines the result, including all errors.

// memberFinder finds the member that an expression selects.
type memberFinder struct {
	column int
	path   []string
	// parsed lists the lengths of the path's prefixes whose members are passed to json(), which fails for a null and
	// changes a string.
	parsed []int
	slots  []int32
}

// newMemberFinder returns nil unless n is an expr.Node.Selection.
func (c *Compiler) newMemberFinder(n *expr.Node) *memberFinder {
	field, path := n.Selection()
	if field == nil {
		return nil
	}
	f := &memberFinder{column: c.field(field), path: path}
	for ; n != field; n = n.Args[0] {
		if _, prefix := n.Selection(); n.Name == "json" {
			f.parsed = slices.Insert(f.parsed, 0, len(prefix))
		}
	}
	return f
}

// find returns the member's column, and sets f.slots to the slots of the given rows. It returns nil if the fallback
// is needed.
func (f *memberFinder) find(s *Scope, rows []int32) *vector.Nested {
	if len(rows) == 0 {
		return nil
	}
	d := s.batch.Cols[f.column].Fetch()
	if d == nil || d.Nested == nil {
		return nil
	}
	if s.batch.Index != nil {
		f.slots = vector.Gather(f.slots, s.batch.Index, rows)
		rows = f.slots
	}
	f.slots = vector.Gather(f.slots, d.Slots, rows)
	member, depth := d.Nested, 0
	for _, end := range f.parsed {
		if member, depth = member.Find(f.path[depth:end], f.slots), end; member == nil || member.Leaf != nil || hasNull(member, f.slots) {
			return nil
		}
	}
	return member.Find(f.path[depth:], f.slots)
}

func hasNull(n *vector.Nested, slots []int32) bool {
	if len(n.Null) == 0 {
		return slices.Contains(slots, -1)
	}
	return slices.ContainsFunc(slots, func(slot int32) bool { return n.IsNull(slot) })
}

// memberCall speeds up a call that reads, converts or counts a member.
func (c *Compiler) memberCall(n *expr.Node, fallback Value) Value {
	f, load := c.newMemberFinder(n), loadText
	switch {
	case f != nil || len(n.Args) == 0:
	case n.IsCount():
		f, load = c.newMemberFinder(n.Args[0]), loadCounts
	case n.Args[0].Kind == expr.String && n.Kind != expr.String:
		f, load = c.newMemberFinder(n.Args[0]), loadTyped
	}
	if f == nil {
		return fallback
	}
	var selected, all vector.Vector
	return func(s *Scope, rows []int32) *vector.Vector {
		switch member := f.find(s, rows); {
		case member == nil || !n.Nullable && hasNull(member, f.slots) || !load(&selected, n, member, f.slots):
			return fallback(s, rows)
		case !n.Nullable:
			selected.Null = selected.Null[:0]
		}
		if len(rows) == s.batch.Len {
			return &selected
		}
		all.Scatter(&selected, rows, s.batch.Len)
		return &all
	}
}

func loadText(out *vector.Vector, _ *expr.Node, member *vector.Nested, slots []int32) bool {
	if member.Type == "string" {
		member.LoadLeaf(out, slots)
		return true
	}
	member.LoadJSON(out, slots)
	for i, span := range out.N {
		if from, n := vector.Unspan(span); n > 0 && out.Data[from] == '"' { // such as a time, which has no escapes
			out.N[i] = vector.Span(from+1, n-2)
		}
	}
	return true
}

func loadCounts(out *vector.Vector, _ *expr.Node, member *vector.Nested, slots []int32) bool {
	if member.Offsets == nil {
		return false
	}
	out.Reset(vector.Int, len(slots))
	for i, slot := range slots {
		out.N[i] = int64(member.Offsets[slot+1] - member.Offsets[slot])
	}
	return true
}

// The Unix times of the years 1 and 10000. The text of a time outside that range cannot be parsed.
const minTextTime, endTextTime = -62135596800, 253402300800

// loadTyped loads a member if call n would only convert its text back to the value that the file has.
func loadTyped(out *vector.Vector, n *expr.Node, member *vector.Nested, slots []int32) bool {
	if member.Leaf == nil || !restoresType(n, member.Type) {
		return false
	}
	member.LoadLeaf(out, slots)
	switch n.Kind {
	case expr.Float:
		return !slices.ContainsFunc(out.Floats(), func(f float64) bool { return !(math.Abs(f) <= math.MaxFloat64) })
	case expr.Time:
		isDate := n.Name == "date"
		return !(isDate && len(out.Hi) > 0) && !slices.ContainsFunc(out.N, func(t int64) bool { return t < minTextTime || t >= endTextTime || isDate && t%86400 != 0 })
	}
	return true
}

func restoresType(n *expr.Node, typ string) bool {
	switch name, _, _ := strings.Cut(n.Name, " "); name {
	case "int", "tryInt":
		return plan.IsInteger(typ) && typ != "uint64"
	case "float", "tryFloat", "time", "tryTime", "date":
		return len(n.Args) == 1 && typ == n.PlanType()
	case "member", "decimal", "tryDecimal":
		return typ == n.PlanType()
	}
	return false
}

// memberIsNull speeds up the test whether n is null.
func (c *Compiler) memberIsNull(n *expr.Node, fallback Test) Test {
	f := c.newMemberFinder(n)
	if f == nil {
		return fallback
	}
	var out []int32
	return func(s *Scope, rows []int32) []int32 {
		member := f.find(s, rows)
		if member == nil {
			return fallback(s, rows)
		}
		out = vector.Sized(out, len(rows))
		found := 0
		for i, slot := range f.slots {
			out[found] = rows[i]
			found += vector.Bit(member.IsNull(slot))
		}
		return out[:found]
	}
}

// DeferredMember returns a Value that yields the member that n selects as a deferred column, if the member is nested or
// dictionary-encoded. Otherwise it calls fallback. If allowNull is set, the fallback must give a null for a null member.
func (c *Compiler) DeferredMember(n *expr.Node, allowNull bool, fallback Value) Value {
	f := c.newMemberFinder(n)
	if f == nil || len(f.parsed) > vector.Bit(n.Kind == expr.JSON) {
		return fallback
	}
	var out vector.Vector
	return func(s *Scope, rows []int32) *vector.Vector {
		d := s.batch.Cols[f.column].Fetch()
		if d == nil || d.Nested == nil {
			return fallback(s, rows)
		}
		f.slots = append(f.slots[:0], d.Slots...)
		switch member := d.Nested.Find(f.path, f.slots); {
		case member == nil || !allowNull && hasNull(member, f.slots):
		case n.Kind == expr.JSON && member.Leaf == nil:
			out.Defer(vector.Text, vector.Deferred{Nested: member, Slots: f.slots}, nil)
			return &out
		case n.Kind == expr.String && member.Type == "string" && member.Leaf.Column().Fetch().Codes != nil && !slices.Contains(f.slots, -1):
			out.Reindex(member.Leaf.Column(), f.slots)
			return &out
		}
		return fallback(s, rows)
	}
}
