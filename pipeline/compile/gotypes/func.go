package gotypes

import (
	"cmp"
	"go/types"
	"sort"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// sdkPath is the import path of the package that pipeline authors import.
const sdkPath = gomod.SDK

// stepSignatures lists the valid signatures of a step function, for use in hints.
const stepSignatures = "func(In) (Out, error), func(*In, *Out) error, func(In) bool, func(In, func(Out)) error, func(*State, In, func(Out)) error, " +
	"func([]In) ([]Out, error), func(io.Reader, io.Writer) error, or, for a join using with=, func(In, Right) (Out, error) " +
	"or func(In, *Right) (Out, error)"

// Bind looks up the Go function of a step and derives the step kind from its signature. If that fails, it
// reports the reason and returns nil. builtins lists the names of the built-in steps, for hints.
func (w *Loader) Bind(head *lang.Annotation, builtins []string) *graph.Binding {
	arg := head.Positional(0)
	pkg, name := w.stepPackage(arg.Value, builtins)
	if pkg == nil {
		return nil
	}
	pkg.hasSteps = true
	at := arg.Value.At(len(arg.Value.Text) - len(name))
	obj := pkg.types.Scope().Lookup(name)
	if obj == nil && pkg.hasSyntaxError {
		return nil // it may be declared in code that failed to parse
	}
	if obj == nil {
		d := w.diags.Add(lang.CodeStep, at, len(name), "unknown step %s: package %s has no function with that name", name, pkg.types.Name())
		for _, candidate := range pkg.types.Scope().Names() {
			if !graph.IsGoName(candidate) && strings.EqualFold(candidate, name) {
				d.WithHint("%s is not exported; rename it to %s", candidate, name)
				return nil
			}
		}
		d.WithHint("%s", cmp.Or(lang.DidYouMean(name, append(pkg.stepNames(), builtins...)), "a capitalized name refers to a Go function in the directory of the .dsl file; the built-in steps are lower case: "+strings.Join(builtins, ", ")))
		return nil
	}
	fn, ok := obj.(*types.Func)
	var receiver *types.Struct
	if tn, isType := obj.(*types.TypeName); isType {
		if fn = w.stepMethod(tn, at); fn == nil {
			return nil
		}
		receiver = tn.Type().Underlying().(*types.Struct)
	} else if !ok {
		w.diags.Add(lang.CodeSignature, at, len(name), "%s is not a function", name).WithHint("use one of these signatures: %s", stepSignatures)
		return nil
	}
	sig := fn.Type().(*types.Signature)
	b := &graph.Binding{Func: fn, Receiver: receiver, Step: plan.Step{Func: name, GoPkg: pkg.path, Method: receiver != nil}}
	b.HasOpen = receiver != nil && types.NewMethodSet(types.NewPointer(obj.Type())).Lookup(nil, "Open") != nil
	signatureError := func(format string, args ...any) *graph.Binding {
		d := w.diags.Add(lang.CodeSignature, at, len(name), format, args...)
		d.Note("%s: func %s%s", w.pos(fn.Pos()), name, strings.TrimPrefix(types.TypeString(sig, shortName), "func"))
		d.WithHint("use one of these signatures: %s", stepSignatures)
		return nil
	}
	for v := range signatureTypes(sig) {
		if hasInvalid(v) {
			return nil // already reported as a Go error
		}
	}
	if sig.TypeParams() != nil || sig.Variadic() {
		return signatureError("step function %s cannot be generic or variadic", name)
	}
	params, results := tupleTypes(sig.Params()), tupleTypes(sig.Results())
	if len(params) > 0 && isContext(params[0]) {
		b.Step.Context = true
		params = params[1:]
	}
	if len(params) > 0 && types.TypeString(params[0], nil) == "context.Context" {
		if b.Step.Context || !isBytes(params[1:]) {
			return signatureError("%s takes a context.Context, but a step must take an *sdk.Context, which implements that interface", name)
		}
		b.Step.Context, params = true, params[1:]
	}
	return w.classifySignature(b, head, params, results, signatureError)
}

// classifySignature derives the kind of a step from its parameter and result types.
func (w *Loader) classifySignature(b *graph.Binding, head *lang.Annotation, params, results []types.Type, signatureError func(string, ...any) *graph.Binding) *graph.Binding {
	name := b.Step.Func
	with := head.Arg("with")
	returnsError := len(results) > 0 && isError(results[len(results)-1])
	switch {
	case len(params) == 0:
		return signatureError("%s has no row parameter", name)
	case isBytes(params) && len(results) == 1 && returnsError && with == nil:
		b.Step.Kind, b.Step.Blocking = plan.StepBytes, true
		b.IsByteStream, b.Properties.NotParallel = true, "it reads all rows as a single byte stream"
		return b
	case len(params) == 2 && isSDKType(params[0], "Batch") && isSDKType(params[1], "Batch") && len(results) == 1 && returnsError:
		b.Step.Kind, b.Step.Pointers, b.CanFail = plan.StepBatch, true, true
		b.In, b.Out = w.rowSchema(b, rowOfBatch(params[0]), signatureError), w.rowSchema(b, rowOfBatch(params[1]), signatureError)
	case len(params) == 1 && sliceElem(params[0]) != nil && len(results) == 2 && sliceElem(results[0]) != nil && returnsError:
		b.Step.Kind = plan.StepBatch
		b.In, b.Out = w.rowSchema(b, sliceElem(params[0]), signatureError), w.rowSchema(b, sliceElem(results[0]), signatureError)
	case isPointer(params[0]) && len(params) == 2 && isPointer(params[1]) && len(results) == 1 && returnsError:
		b.Step.Kind, b.Step.Pointers, b.CanFail = plan.StepMap, true, true
		b.Properties.OneToOne = true
		b.In = w.rowSchema(b, params[0].(*types.Pointer).Elem(), signatureError)
		b.Out = w.rowSchema(b, params[1].(*types.Pointer).Elem(), signatureError)
	case len(params) == 1 && len(results) == 1 && isBool(results[0]):
		b.Step.Kind, b.IsPredicate = plan.StepPred, true
		b.In = w.rowSchema(b, params[0], signatureError)
		b.Out = b.In
	case len(params) == 1 && len(results) == 2 && returnsError && isBool(results[0]):
		return signatureError("%s returns (bool, error), but a filter must return only bool", name)
	case len(params) == 1 && len(results) == 2 && returnsError:
		b.Step.Kind, b.CanFail = plan.StepMap, true
		b.Properties.OneToOne = true
		b.In, b.Out = w.rowSchema(b, params[0], signatureError), w.rowSchema(b, results[0], signatureError)
	case len(params) == 2 && isEmit(params[1]) && len(results) == 1 && returnsError:
		b.Step.Kind, b.CanFail = plan.StepFlatMap, true
		b.In, b.Out = w.rowSchema(b, params[0], signatureError), w.rowSchema(b, params[1].Underlying().(*types.Signature).Params().At(0).Type(), signatureError)
	case len(params) == 3 && isPointer(params[0]) && isEmit(params[2]) && len(results) == 1 && returnsError:
		b.Step.Kind, b.Step.Blocking, b.CanFail = plan.StepKeyed, true, true
		b.HasState, b.Properties.Late = true, operator.LateAccepted
		b.In, b.Out = w.rowSchema(b, params[1], signatureError), w.rowSchema(b, params[2].Underlying().(*types.Signature).Params().At(0).Type(), signatureError)
		if reason := bindState(b, params[0].(*types.Pointer).Elem()); reason != "" {
			return signatureError("%s: %s", name, reason)
		}
	case len(params) == 2 && len(results) == 2 && returnsError:
		b.Step.Kind, b.CanFail = plan.StepJoin, true
		right := params[1]
		if p, ok := right.(*types.Pointer); ok {
			right, b.Step.Pointers = p.Elem(), true
		}
		b.In, b.Right, b.Out = w.rowSchema(b, params[0], signatureError), w.rowSchema(b, right, signatureError), w.rowSchema(b, results[0], signatureError)
		if with == nil {
			return signatureError("%s takes two rows, so it is a join and requires with= and on=", name)
		}
		if b.Right == nil {
			return nil
		}
	default:
		return signatureError("%s does not have a valid step signature", name)
	}
	if b.In == nil || b.Out == nil {
		return nil
	}
	if with != nil && b.Step.Kind != plan.StepJoin {
		return signatureError("%s takes one row, so it is not a join and cannot use with=", name)
	}
	return b
}

// rowSchema returns the schema of a parameter or result type. If the type is not a usable struct, it reports an
// error and returns nil.
func (w *Loader) rowSchema(b *graph.Binding, t types.Type, signatureError func(string, ...any) *graph.Binding) *graph.Schema {
	n, ok := types.Unalias(t).(*types.Named)
	if ok {
		_, ok = n.Underlying().(*types.Struct)
	}
	if !ok {
		signatureError("%s: %s is not a named struct type", b.Step.Func, types.TypeString(t, shortName))
		return nil
	}
	if !n.Obj().Exported() || n.TypeArgs() != nil {
		signatureError("%s: type %s must be exported and not generic", b.Step.Func, types.TypeString(t, shortName))
		return nil
	}
	return w.fromStruct(n)
}

func signatureTypes(sig *types.Signature) func(yield func(types.Type) bool) {
	return func(yield func(types.Type) bool) {
		for _, t := range append(tupleTypes(sig.Params()), tupleTypes(sig.Results())...) {
			if !yield(t) {
				return
			}
		}
	}
}

func tupleTypes(t *types.Tuple) []types.Type {
	out := make([]types.Type, t.Len())
	for i := range out {
		out[i] = t.At(i).Type()
	}
	return out
}

func hasInvalid(t types.Type) bool {
	if p, ok := t.(*types.Pointer); ok {
		t = p.Elem()
	}
	return t == types.Typ[types.Invalid]
}

func isPointer(t types.Type) bool { _, ok := t.(*types.Pointer); return ok }

func isError(t types.Type) bool { return types.Identical(t, types.Universe.Lookup("error").Type()) }

func isBool(t types.Type) bool { return types.Identical(t, types.Typ[types.Bool]) }

func isEmit(t types.Type) bool {
	sig, ok := t.Underlying().(*types.Signature)
	return ok && sig.Params().Len() == 1 && sig.Results().Len() == 0
}

func isBytes(params []types.Type) bool {
	return len(params) == 2 && types.TypeString(params[0], nil) == "io.Reader" && types.TypeString(params[1], nil) == "io.Writer"
}

// sliceElem returns the element type of t, or nil if t is not a slice.
func sliceElem(t types.Type) types.Type {
	if s, ok := t.Underlying().(*types.Slice); ok {
		return s.Elem()
	}
	return nil
}

func rowOfBatch(t types.Type) types.Type {
	return types.Unalias(t.(*types.Pointer).Elem()).(*types.Named).TypeArgs().At(0)
}

func isContext(t types.Type) bool { return isSDKType(t, "Context") }

func isSDKType(t types.Type, name string) bool {
	p, ok := t.(*types.Pointer)
	if !ok {
		return false
	}
	n, ok := types.Unalias(p.Elem()).(*types.Named)
	return ok && n.Obj().Name() == name && n.Obj().Pkg() != nil && n.Obj().Pkg().Path() == sdkPath
}

// StepNames returns the sorted names of the exported functions in the pipeline's package. It returns nil if no step
// has caused the package to be loaded yet.
func (w *Loader) StepNames() []string {
	pkg := w.packages["."]
	if pkg == nil || pkg.types == nil {
		return nil
	}
	return pkg.stepNames()
}

func (p *goPackage) stepNames() []string {
	var out []string
	for _, n := range p.types.Scope().Names() {
		if _, ok := p.types.Scope().Lookup(n).(*types.Func); ok && graph.IsGoName(n) {
			out = append(out, n)
		}
	}
	sort.Strings(out)
	return out
}
