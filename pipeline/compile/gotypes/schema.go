package gotypes

import (
	"cmp"
	"errors"
	"go/types"
	"reflect"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
)

// fromStruct builds a schema from a named struct type. Unsupported fields are reported once per type, at their
// position in the Go source, and are omitted from the schema.
func (w *Loader) fromStruct(n *types.Named) *graph.Schema {
	obj := n.Obj()
	goType := obj.Name()
	if obj.Pkg() != nil {
		goType = obj.Pkg().Path() + "." + obj.Name()
	}
	if s := w.schemas[goType]; s != nil {
		return s
	}
	s := &graph.Schema{GoStruct: n}
	s.GoType, s.Name, s.Pos = goType, obj.Name(), w.pos(obj.Pos())
	if obj.Pkg() != nil {
		s.Name = obj.Pkg().Name() + "." + obj.Name()
	}
	for _, other := range w.schemas {
		if other.Name == s.Name { // Two packages have the same name, and the plan finds schemas by theirs.
			s.Name = goType
		}
	}
	w.schemas[goType] = s
	st, ok := n.Underlying().(*types.Struct)
	if !ok {
		w.diags.Add(lang.CodeSchema, s.Pos, len(obj.Name()), "%s is not a struct, so it has no fields", s.Name).
			WithHint("declare the row type as a flat struct")
		return s.WithDigest()
	}
	for i := range st.NumFields() {
		v := st.Field(i)
		f, ok := w.parseField(s, v, reflect.StructTag(st.Tag(i)))
		if !ok {
			continue
		}
		if s.Field(f.Name) != nil {
			w.diags.Add(lang.CodeSchema, w.pos(v.Pos()), len(v.Name()), "%s has two fields named %q", s.Name, f.Name).
				WithHint("change one of the json tags")
			continue
		}
		s.Fields = append(s.Fields, f)
	}
	if len(s.Fields) == 0 {
		w.diags.Add(lang.CodeSchema, s.Pos, len(obj.Name()), "%s has no exported fields", s.Name).
			WithHint("start the field names with an upper-case letter")
	}
	return s.WithDigest()
}

func (w *Loader) parseField(s *graph.Schema, v *types.Var, tag reflect.StructTag) (plan.Field, bool) {
	f := plan.Field{GoName: v.Name(), Doc: tag.Get("doc"), PII: tag.Get("pii"), Mask: tag.Get("mask")}
	pos := w.pos(v.Pos())
	f.Name, _, _ = strings.Cut(tag.Get("json"), ",")
	if f.Name == "-" || !v.Exported() {
		return f, false
	}
	if v.Embedded() {
		w.diags.Add(lang.CodeSchema, pos, len(v.Name()), "%s embeds %s, but embedded fields are not supported", s.Name, v.Name()).
			WithHint("copy its fields into %s", s.Name)
		return f, false
	}
	if f.Name == "" {
		f.Name = SnakeCase(v.Name())
	}
	typ := v.Type()
	if p, ok := typ.(*types.Pointer); ok {
		f.Nullable, typ = true, p.Elem()
	}
	if f.Type = planType(typ); f.Type == "" {
		if typ == types.Typ[types.Invalid] { // skip the field silently, because the Go error about its type is more informative
			return f, false
		}
		d := w.diags.Add(lang.CodeSchema, pos, len(v.Name()), "field %s of %s has unsupported type %s", v.Name(), s.Name, types.TypeString(typ, shortName))
		if list, ok := typ.Underlying().(*types.Slice); ok {
			if elem := planType(list.Elem()); elem != "" {
				d.WithHint("use sdk.List[T] for a list column, where T is string, int64, float64 or bool")
				return f, false
			}
		}
		d.WithHint("the supported types are string, bool, integers, floats, time.Time, time.Duration, sdk.Decimal, sdk.List, sdk.JSON and pointers to them")
		return f, false
	}
	if f.PII == "none" {
		f.PII, s.NotPII = "", append(s.NotPII, f.Name)
	}
	if c, ok := tag.Lookup("contract"); ok {
		w.parseContractTag(s, &f, pos, c)
	}
	if f.Mask != "" && f.Mask != "hash" && f.Mask != "redact" && f.Mask != "tokenize" {
		w.diags.Add(lang.CodeSchema, pos, len(v.Name()), "field %s of %s: unknown mask %q", v.Name(), s.Name, f.Mask).
			WithHint("the masks are hash, redact and tokenize")
	}
	return f, true
}

func shortName(p *types.Package) string { return p.Name() }

// planType returns the plan type for a Go type, or "" if there is none.
func planType(t types.Type) string {
	if n, ok := types.Unalias(t).(*types.Named); ok && n.Obj().Pkg() != nil {
		switch n.Obj().Pkg().Path() + "." + n.Obj().Name() {
		case "time.Time":
			return "time"
		case "time.Duration":
			return "duration"
		case gomod.SDK + ".JSON":
			return "json"
		case gomod.SDK + ".List":
			return "[]" + planType(n.TypeArgs().At(0))
		case gomod.SDK + ".Decimal":
			if places, ok := n.TypeArgs().At(0).Underlying().(*types.Array); ok {
				return plan.Decimal(int(places.Len()))
			}
		case gomod.SDK + ".WideDecimal":
			if places, ok := n.TypeArgs().At(0).Underlying().(*types.Array); ok {
				return plan.WideDecimal(int(places.Len()))
			}
		}
	}
	b, ok := types.Unalias(t).(*types.Basic)
	if !ok {
		return ""
	}
	switch b.Kind() {
	case types.String, types.Bool, types.Int, types.Int8, types.Int16, types.Int32, types.Int64,
		types.Uint, types.Uint8, types.Uint16, types.Uint32, types.Uint64, types.Float32, types.Float64:
		return types.Typ[b.Kind()].Name()
	}
	return ""
}

// contractRules lists the rules that the language defines. The value is true if the rule is implemented.
var contractRules = map[string]bool{
	"required": true, "min": true, "max": true, "pattern": true, "enum": true, "layout": true,
	"default": true, "optional": true, "epoch": true, "stored": true,
	"len": false, "unique": false, "format": false,
}

var ruleNamePattern = lazyregexp.New(`^[a-z_]+(=|$)`)

// splitRules splits a contract tag at its commas. A comma is part of the preceding rule if it is inside brackets, is
// escaped with a backslash, or is not followed by a rule name, as in the layout "Mon, 02 Jan".
func splitRules(tag string) []string {
	var out []string
	depth, from := 0, 0
	for i := 0; i < len(tag); i++ {
		switch tag[i] {
		case '\\':
			i++
		case '(', '[', '{':
			depth++
		case ')', ']', '}':
			depth--
		case ',':
			if depth <= 0 {
				out = append(out, tag[from:i])
				from = i + 1
				depth = 0
			}
		}
	}
	out = append(out, tag[from:])
	joined := out[:1]
	for _, r := range out[1:] {
		last := &joined[len(joined)-1]
		if !ruleNamePattern().MatchString(r) && (strings.HasPrefix(*last, "layout=") || strings.HasPrefix(*last, "pattern=")) {
			*last += "," + r
			continue
		}
		joined = append(joined, r)
	}
	return joined
}

func (w *Loader) parseContractTag(s *graph.Schema, f *plan.Field, pos plan.Pos, tag string) {
	tagError := func(format string, args ...any) *lang.Diagnostic {
		d := w.diags.Add(lang.CodeSchema, pos, len(f.GoName), "contract tag on field %s of %s: "+format, append([]any{f.GoName, s.Name}, args...)...)
		return d
	}
	s.Contract = true
	if strings.TrimSpace(tag) == "" {
		return
	}
	for _, r := range splitRules(tag) {
		name, arg, hasArg := strings.Cut(strings.TrimLeft(r, " "), "=")
		implemented, known := contractRules[name]
		switch {
		case !known:
			names := []string{"required", "optional", "default", "min", "max", "pattern", "enum", "layout", "epoch", "stored"}
			d := tagError("unknown rule %q", name)
			d.WithHint("%s", cmp.Or(lang.DidYouMean(name, names), "the rules are "+strings.Join(names, ", ")))
			continue
		case !implemented:
			w.diags.Add(lang.CodeNotImplemented, pos, len(f.GoName), "not implemented yet: contract rule %s on field %s of %s", name, f.GoName, s.Name).
				WithHint("remove it; docs/start/status.md lists what is implemented")
			continue
		case hasArg == (name == "required" || name == "optional"):
			tagError("invalid syntax for rule %s", name).WithHint("write rules in this form: required, min=0, max=9, pattern=^x$, enum=a|b, layout=2006-01-02")
			continue
		}
		w.parseContractRule(f, name, arg, tagError)
	}
	checkMissingValueOptions(f, tagError)
}

func (w *Loader) parseContractRule(f *plan.Field, name, arg string, tagError func(string, ...any) *lang.Diagnostic) {
	for _, r := range f.Rules {
		if r.Name == name {
			tagError("duplicate rule %s", name).WithHint("remove one of them")
			return
		}
	}
	r := plan.Rule{Name: name}
	switch name {
	case "required":
	case "default", "optional", "epoch", "stored":
		parseFieldOption(f, name, arg, tagError)
		return
	case "layout":
		if f.Type != "time" {
			tagError("layout does not apply to type %s", f.Type).WithHint("use layout only on a time.Time field, to specify its text format")
			return
		}
		if err := text.CheckLayout(arg); err != nil {
			tagError("%v", err).WithHint("write a date as 2006-01-02 or 02.01.2006, and a time of day as 15:04 or 3:04 PM")
			return
		}
		f.Layout = arg
		return
	case "enum":
		r.Args = strings.Split(arg, "|")
	default:
		r.Args = []string{arg}
	}
	if _, err := rule.Parse(f, r); err != nil {
		d := tagError("%v", err)
		if e, ok := errors.AsType[*rule.Error](err); ok {
			d.WithHint("%s", e.Hint)
		}
		return
	}
	for i, a := range r.Args {
		r.Args[i] = rule.Normalize(f.Type, a)
	}
	f.Rules = append(f.Rules, r)
}

// SnakeCase converts a Go name to a column name: MeanDelay becomes mean_delay, and HTTPCode becomes http_code.
func SnakeCase(s string) string {
	rs := []rune(s)
	var b strings.Builder
	for i, r := range rs {
		if unicode.IsUpper(r) {
			nextIsLower := i+1 < len(rs) && unicode.IsLower(rs[i+1])
			if i > 0 && (unicode.IsLower(rs[i-1]) || unicode.IsDigit(rs[i-1]) || nextIsLower && unicode.IsUpper(rs[i-1])) {
				b.WriteByte('_')
			}
			r = unicode.ToLower(r)
		}
		b.WriteRune(r)
	}
	return b.String()
}
