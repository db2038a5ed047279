package gotypes

import (
	"cmp"
	"go/types"
	"reflect"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// StepKeys are the keys that every step accepts.
var StepKeys = []string{"name", "from", "with", "on", "when", "on_error", "kind"}

// stepMethod returns the Step method of a type that is used as a step. If the type is not a valid step, it reports
// the reason and returns nil.
func (w *Loader) stepMethod(tn *types.TypeName, at plan.Pos) *types.Func {
	method := func(name string) *types.Func {
		obj, _, _ := types.LookupFieldOrMethod(tn.Type(), true, tn.Pkg(), name)
		fn, _ := obj.(*types.Func)
		return fn
	}
	named, _ := tn.Type().(*types.Named)
	if _, ok := tn.Type().Underlying().(*types.Struct); !ok || named == nil || named.TypeParams() != nil || method("Step") == nil {
		w.diags.Add(lang.CodeSignature, at, len(tn.Name()), "%s is not a struct with a Step method", tn.Name()).WithHint("add a Step method with one of these signatures: %s", stepSignatures)
		return nil
	}
	for _, m := range [][2]string{{"Open", "func(*sdk.Context) error"}, {"Close", "func() error"}} {
		fn := method(m[0])
		if fn == nil {
			continue
		}
		params, results := tupleTypes(fn.Signature().Params()), tupleTypes(fn.Signature().Results())
		if paramsOK := m[0] == "Open" && len(params) == 1 && isContext(params[0]) || m[0] == "Close" && len(params) == 0; !paramsOK || len(results) != 1 || !isError(results[0]) {
			w.diags.Add(lang.CodeSignature, at, len(tn.Name()), "method %s of %s has the wrong signature and would never be called", m[0], tn.Name()).
				Note("it is declared at %s", w.pos(fn.Pos())).WithHint("change its signature to %s", m[1])
			return nil
		}
	}
	return method("Step")
}

// settingType returns the plan type of a field that a step argument can set, or "" if the field's type is not
// supported.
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

// ParseSetting assigns the value of a step argument to the field with the same name in the step's type.
func (w *Loader) ParseSetting(b *graph.Binding, a *lang.Arg, params *graph.Params) {
	var names []string
	for f := range b.Receiver.Fields() {
		typ := settingType(f.Type())
		if !f.Exported() || typ == "" {
			continue
		}
		names = append(names, SnakeCase(f.Name()))
		if SnakeCase(f.Name()) != a.Key {
			continue
		}
		params.Check(w.diags, a.Value)
		if _, err := rule.Value(typ, "", a.Value.Text); err != nil && !strings.Contains(a.Value.Text, "${") || a.Value.List != nil {
			w.diags.AddAt(lang.CodeValue, a.Value, "%s of %s must be %s", a.Key, b.Step.Func, rule.Article(typ)).WithHint("write %s", rule.FormatHint(typ, ""))
		}
		b.Step.Settings = append(b.Step.Settings, plan.Named{Name: f.Name(), Expr: a.Value.Text, Type: typ})
		return
	}
	w.diags.AddAtKey(lang.CodeKey, a, "step %s has no key %q", b.Step.Func, a.Key).
		WithHint("%s", cmp.Or(lang.DidYouMean(a.Key, slices.Concat(names, StepKeys)), "a key must match an exported field that is a string, number, bool, duration or time"))
}

// JSONKeys returns the JSON key for each column. It is the key that encoding/json expects for the column's struct
// field.
func JSONKeys(sc *graph.Schema) []string {
	keys := sc.Names()
	if sc.GoStruct == nil {
		return keys
	}
	fields := sc.GoStruct.Underlying().(*types.Struct)
	for i := range fields.NumFields() {
		name, _, _ := strings.Cut(reflect.StructTag(fields.Tag(i)).Get("json"), ",")
		at := slices.IndexFunc(sc.Fields, func(f plan.Field) bool { return f.GoName == fields.Field(i).Name() })
		if at >= 0 && name == "" && !strings.EqualFold(keys[at], sc.Fields[at].GoName) {
			keys[at] = sc.Fields[at].GoName
		}
	}
	return keys
}
