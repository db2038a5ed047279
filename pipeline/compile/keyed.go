package compile

import (
	"fmt"
	"go/types"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
)

// keepState notes the type of a Go step's state, or says why it cannot be kept.
func keepState(b *binding, t types.Type) (why string) {
	n, ok := types.Unalias(t).(*types.Named)
	if !ok || !n.Obj().Exported() || n.TypeArgs() != nil || n.Obj().Pkg() == nil {
		return fmt.Sprintf("the engine cannot name the state's type %s", types.TypeString(t, shortName))
	}
	methods := types.NewMethodSet(types.NewPointer(n))
	deadline, fire := methods.Lookup(nil, "Deadline"), methods.Lookup(nil, "Fire")
	if b.out != nil && (deadline != nil || fire != nil) && (deadline == nil || fire == nil || !isTimer(deadline.Type().(*types.Signature), fire.Type().(*types.Signature), b.out)) {
		return fmt.Sprintf("a state with a timer has the methods Deadline() time.Time and Fire(emit func(%s)) error", b.out.Name)
	}
	b.step.Timed = &plan.Timed{GoType: types.TypeString(n, nil)}
	return unkept(n, map[types.Type]bool{})
}

func isTimer(deadline, fire *types.Signature, out *schema) bool {
	times, emits := tuple(deadline.Results()), tuple(fire.Params())
	return deadline.Params().Len() == 0 && len(times) == 1 && types.TypeString(times[0], nil) == "time.Time" &&
		fire.Results().Len() == 1 && isError(fire.Results().At(0).Type()) && len(emits) == 1 &&
		isEmit(emits[0]) && types.TypeString(emits[0].(*types.Signature).Params().At(0).Type(), nil) == out.GoType
}

// unkept says which part of a type would not come back from JSON.
func unkept(t types.Type, seen map[types.Type]bool) (why string) {
	methods := types.NewMethodSet(types.NewPointer(t))
	if seen[t] || methods.Lookup(nil, "UnmarshalJSON") != nil || methods.Lookup(nil, "UnmarshalText") != nil {
		return ""
	}
	seen[t] = true
	switch u := t.Underlying().(type) {
	case *types.Basic:
	case *types.Struct:
		for i := 0; i < u.NumFields() && why == ""; i++ {
			if why = unkept(u.Field(i).Type(), seen); !u.Field(i).Exported() {
				why = fmt.Sprintf("a checkpoint would lose the field %s, which is not exported", u.Field(i).Name())
			}
		}
	case *types.Chan, *types.Signature, *types.Interface:
		why = fmt.Sprintf("a checkpoint cannot keep a value of type %s", types.TypeString(t, shortName))
	case interface{ Elem() types.Type }:
		why = unkept(u.Elem(), seen)
	}
	return why
}

// keyedStep reads key= and ttl= of a Go step with state.
func (s *scenario) keyedStep(b *block) {
	head := b.ast.Head
	key, ttl := head.Arg("key"), head.Arg("ttl")
	if key == nil || ttl == nil && b.Endless() {
		s.need(b, "key= and ttl=", fmt.Sprintf(`@step(%q, key=[customer], ttl=30d), or ttl=forever`, b.Step.Func))
	}
	if b.Step.Timed.TTL = plan.Forever; ttl != nil {
		b.Step.Timed.TTL = operator.TTL(s.diags, ttl)
	}
	(&operator.Call{Compiler: &call{s, b}, Head: head, Diags: s.diags, Step: b.Step}).Keys()
}
