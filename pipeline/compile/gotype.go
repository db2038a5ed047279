package compile

import (
	"go/types"
	"reflect"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/lang"
)

// stepKeys are the keys that every step takes.
var stepKeys = []string{"name", "from", "with", "on", "when", "on_error", "kind"}

// stepMethod returns the method Step of a type that is named as a step, or reports why there is none.
func (s *scenario) stepMethod(tn *types.TypeName, at plan.Pos) *types.Func {
	method := func(name string) *types.Func {
		obj, _, _ := types.LookupFieldOrMethod(tn.Type(), true, tn.Pkg(), name)
		fn, _ := obj.(*types.Func)
		return fn
	}
	named, _ := tn.Type().(*types.Named)
	if _, ok := tn.Type().Underlying().(*types.Struct); !ok || named == nil || named.TypeParams() != nil || method("Step") == nil {
		s.diags.Add(lang.CodeSignature, at, len(tn.Name()), "%s is no struct with a method Step", tn.Name()).WithHint("the method may be %s", shapes)
		return nil
	}
	for _, m := range [][2]string{{"Open", "func(*sdk.Context) error"}, {"Close", "func() error"}} {
		fn := method(m[0])
		if fn == nil {
			continue
		}
		params, results := tuple(fn.Signature().Params()), tuple(fn.Signature().Results())
		if takes := m[0] == "Open" && len(params) == 1 && isContext(params[0]) || m[0] == "Close" && len(params) == 0; !takes || len(results) != 1 || !isError(results[0]) {
			s.diags.Add(lang.CodeSignature, at, len(tn.Name()), "the method %s of %s would not be called", m[0], tn.Name()).
				Note("it is at %s", s.world.pos(fn.Pos())).WithHint("make it a %s", m[1])
			return nil
		}
	}
	return method("Step")
}

// settingType returns the plan's type for a field that a key can set, or "".
func settingType(t types.Type) string {
	if name := types.TypeString(t, nil); name == "time.Duration" || name == "time.Time" {
		return strings.ToLower(strings.TrimPrefix(name, "time."))
	}
	b, ok := t.Underlying().(*types.Basic)
	if !ok || b.Info()&(types.IsBoolean|types.IsInteger|types.IsFloat|types.IsString) == 0 || b.Kind() == types.Uintptr {
		return ""
	}
	name := types.Typ[b.Kind()].Name()
	if name == "int" || name == "uint" {
		name += "64"
	}
	return name
}

// setting gives the value of a key to the field of that name in a step's type.
func (s *scenario) setting(b *binding, a *lang.Arg) {
	var names []string
	for f := range b.owner.Fields() {
		typ := settingType(f.Type())
		if !f.Exported() || typ == "" {
			continue
		}
		if names = append(names, snakeCase(f.Name())); snakeCase(f.Name()) != a.Key {
			continue
		}
		s.params.check(s.diags, a.Value)
		if _, err := rule.Value(typ, "", a.Value.Text); err != nil && !strings.Contains(a.Value.Text, "${") || a.Value.List != nil {
			s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "%s of %s must be %s", a.Key, b.step.Func, article(typ)).WithHint("write %s", scalarForm(typ, ""))
		}
		b.step.Settings = append(b.step.Settings, plan.Named{Name: f.Name(), Expr: a.Value.Text, Type: typ})
		return
	}
	s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "step %s takes no key %q", b.step.Func, a.Key).
		WithHint("%s", orElse(lang.DidYouMean(a.Key, slices.Concat(names, stepKeys)), "a key sets an exported field that is a text, number, bool, duration or time"))
}

// jsonKeys returns for each column the key by which encoding/json finds the field of its struct.
func jsonKeys(sc *schema) []string {
	keys := sc.names()
	if sc.typ == nil {
		return keys
	}
	fields := sc.typ.Underlying().(*types.Struct)
	for i := range fields.NumFields() {
		name, _, _ := strings.Cut(reflect.StructTag(fields.Tag(i)).Get("json"), ",")
		at := slices.IndexFunc(sc.Fields, func(f plan.Field) bool { return f.GoName == fields.Field(i).Name() })
		if at >= 0 && name == "" && !strings.EqualFold(keys[at], sc.Fields[at].GoName) {
			keys[at] = sc.Fields[at].GoName
		}
	}
	return keys
}
