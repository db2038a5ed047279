package compile

import (
	"regexp"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// rename reads new="old". All names are changed at once, so two columns can change places.
func (s *scenario) rename(b *block) {
	args := s.ownArgs(b)
	if len(args) == 0 {
		s.need(b, "a new name", `@step("rename", city="town"): the column town becomes city`)
		return
	}
	if b.in == nil {
		return
	}
	if a := b.ast.Head.Arg("name"); a != nil && b.in.field(a.Value.Text) != nil {
		s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "name= names the step, and column %q keeps its name", a.Value.Text).Warn().
			WithHint("%s", columnOf(b.ast.Head, "name"))
	}
	names := map[string]*lang.Arg{} // by the old name
	broken := false
	for _, a := range args {
		old := a.Value.Text
		switch {
		case b.in.field(old) == nil:
			s.missing(a.Value.At(0), max(len(old), 1), b.Name, old, b.in, b.reads())
			broken = true
		case names[old] != nil:
			s.diags.Add(lang.CodeDuplicate, a.Value.At(0), len(old), "%q gets two names, %q and %q", old, names[old].Key, a.Key).
				WithHint("remove one of them; derive copies a column")
			broken = true
		case !s.fieldName(a):
			broken = true
		default:
			names[old] = a
		}
	}
	if broken {
		return
	}
	out := &schema{}
	out.Name = b.Name
	for _, f := range b.in.Fields {
		from := f.Name
		f := plain(f)
		if a := names[from]; a != nil {
			f.Name = a.Key
			b.Step.Exprs = append(b.Step.Exprs, plan.Named{Name: a.Key, Expr: from, Type: f.Type})
		}
		out.Fields = append(out.Fields, f)
		b.setLineage(f.Name, []string{from})
	}
	for _, a := range args {
		if f := b.in.field(a.Key); f != nil && names[a.Key] == nil {
			s.diags.Add(lang.CodeDuplicate, a.KeyPos, len(a.Key), "there is a column %q already", a.Key).
				WithHint("give that one another name, too, or leave it out with select")
			return
		}
	}
	b.out = s.keep(out)
}

// columnTypes are the plan types that cast can make.
var columnTypes = []string{
	"string", "bool", "time", "duration", "int", "int8", "int16", "int32", "int64",
	"uint", "uint8", "uint16", "uint32", "uint64", "float32", "float64", "date", "json",
}

// columnType reports whether a column can have a type.
func columnType(typ string) bool {
	_, decimal := plan.Scale(typ)
	return decimal || contains(columnTypes, typ)
}

// sqlDecimal is how SQL writes a decimal.
var sqlDecimal = regexp.MustCompile(`^(?:decimal|numeric)\((?:\s*\d+\s*,)?\s*(\d+)\s*\)$`)

// cast reads column="type".
func (s *scenario) cast(b *block) {
	args := s.ownArgs(b)
	if len(args) == 0 {
		s.need(b, "a column", `@step("cast", amount="float64")`)
	}
	if b.in == nil {
		return
	}
	out := &schema{}
	out.Name = b.Name
	for _, f := range b.in.Fields {
		out.Fields = append(out.Fields, plain(f))
		b.setLineage(f.Name, []string{f.Name})
	}
	broken := len(args) == 0
	for _, a := range args {
		f, to := out.field(a.Key), a.Value.Text
		if f == nil {
			s.missing(a.KeyPos, len(a.Key), b.Name, a.Key, b.in, b.reads())
			broken = true
			continue
		}
		if !columnType(to) {
			hint := orElse(lang.DidYouMean(to, columnTypes), "the types are "+strings.Join(columnTypes, ", ")+" and decimal(2), with two digits behind the point")
			if other := map[string]string{"float": "float64", "text": "string", "integer": "int64", "boolean": "bool", "timestamp": "time", "datetime": "time", "decimal": "decimal(2), with the number of digits behind the point", "numeric": "decimal(2), with the number of digits behind the point"}[to]; other != "" {
				hint = "write " + other
			} else if strings.HasPrefix(to, "[]") {
				hint = "derive makes lists of text, with the function split"
			} else if m := sqlDecimal.FindStringSubmatch(to); m != nil {
				hint = "write decimal(" + m[1] + "): it has up to 18 digits, that many of them behind the point"
			}
			s.diags.Add(lang.CodeValue, a.Value.At(0), max(len(to), 1), "%q is no type of a column", to).WithHint("%s", hint)
			broken = true
			continue
		}
		c, ok := expr.Cast(f, to)
		if !ok {
			s.diags.Add(lang.CodeType, a.Value.At(0), len(to), "%q is %s, and that does not convert to %s", a.Key, article(f.Type), article(to)).
				WithHint("text converts to every type, and every type to text; derive calculates what is between them")
			broken = true
			continue
		}
		if f.Type, f.Layout, f.Stored = to, "", ""; to == "date" {
			f.Type, f.Layout = "time", time.DateOnly
		}
		s.stepFails(b, c.CanFail)
		b.Step.Exprs = append(b.Step.Exprs, plan.Named{Name: a.Key, Expr: a.Key, Type: to})
	}
	if !broken {
		b.out = s.keep(out)
	}
}
