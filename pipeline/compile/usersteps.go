package compile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/external"
	"github.com/runink/runink/pipeline/compile/gotypes"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// hasGoSteps reports whether any step is written in Go.
func hasGoSteps(f *lang.File) bool {
	for _, sc := range f.Scenarios {
		for _, b := range sc.Blocks {
			if a := b.Head.Positional(0); b.Head.Name == "step" && a != nil && graph.IsGoName(a.Value.Text) {
				return true
			}
		}
	}
	return false
}

// resolveGoStep binds a step to its Go function.
func (s *scenario) resolveGoStep(b *graph.Block, upstream *graph.Schema) {
	head := b.AST.Head
	fn := head.Positional(0).Value
	b.Binding = s.loader.Bind(head, builtinNames())
	for i := range head.Args {
		a := &head.Args[i]
		if a.Column {
			s.Diags.AddAtKey(lang.CodeKey, a, "Go step %s cannot define column %q", fn.Text, a.Key).
				WithHint("add a field to the function's result type instead")
			continue
		}
		if keyed := b.Binding != nil && b.Binding.HasState; keyed && (a.Key == "key" || a.Key == "ttl") {
			continue
		}
		switch a.Key {
		case "", "name", "from", "with", "on", "when", "on_error", "kind":
		case "key":
			if b.Binding != nil {
				s.Diags.AddAtKey(lang.CodeKey, a, "key= applies only to stateful steps, and %s has no state", fn.Text).
					WithHint("remove it, or write func %s(*State, In, func(Out)) error", fn.Text)
			}
		case "within", "reads", "writes": // These keys are checked elsewhere.
		default:
			if b.Binding != nil && b.Binding.Receiver != nil {
				s.loader.ParseSetting(b.Binding, a, &s.Params)
			} else if b.Binding != nil {
				s.Diags.AddAtKey(lang.CodeKey, a, "step %s has no key %q", fn.Text, a.Key).
					WithHint("%s", cmp.Or(lang.DidYouMean(a.Key, gotypes.StepKeys), "a function step has no keys of its own; to pass settings, use a struct type with a Step method and exported fields"))
			}
		}
	}
	with := head.Arg("with")
	var right *graph.Stream
	if with != nil {
		if right = s.resolveStream(b, with.Value); right != nil {
			right.Readers = append(right.Readers, b)
		}
		b.Right = right
	}
	if b.Binding == nil {
		if with != nil {
			b.Step = &plan.Step{}
			s.parseJoin(b, upstream, right) // the join keys can be checked without the function
		}
		return
	}
	b.Step = &b.Binding.Step
	b.InSchema, b.OutSchema, b.RightSchema = b.Binding.In, b.Binding.Out, b.Binding.Right
	if b.Binding.CanFail {
		b.Failures = append(b.Failures, graph.Failure{Port: "rejected", Kinds: []string{"step"}})
	}
	if b.Binding.IsByteStream && upstream != nil {
		b.InSchema, b.OutSchema, b.Step.Fields = upstream, upstream, gotypes.JSONKeys(upstream)
	} else if upstream != nil {
		s.checkFieldsMatch(fn, b.Step.Func, b.InSchema, upstream, b.Inputs[0].Block.Name)
		if b.Binding.IsPredicate && len(b.InSchema.Fields) < len(upstream.Fields) {
			// A filter also keeps the columns that its function's row type does not declare.
			b.InSchema, b.OutSchema, b.RowSchema, b.Step.Row = upstream, upstream, b.InSchema, b.InSchema.Name
		}
	}
	if b.Binding.HasState {
		s.parseKeyedStep(b)
	}
	if b.Binding.Right == nil {
		for _, k := range []string{"on", "kind"} {
			if a := head.Arg(k); a != nil {
				s.Diags.AddAtKey(lang.CodeKey, a, "%s= applies only to joins, and %s is not a join", k, b.Step.Func).
					WithHint("remove it; a join function takes two rows and requires with=")
			}
		}
		return
	}
	b.Step.With = with.Value.Text
	if right != nil && right.Schema != nil {
		s.checkFieldsMatch(fn, b.Step.Func, b.RightSchema, right.Schema, right.Block.Name)
	}
	s.parseJoin(b, upstream, right, "left", "semi", "anti")
}

// parseKeyedStep parses the key= and ttl= arguments of a stateful Go step.
func (s *scenario) parseKeyedStep(b *graph.Block) {
	head := b.AST.Head
	key, ttl := head.Arg("key"), head.Arg("ttl")
	if key == nil || ttl == nil && b.IsStreaming() {
		s.reportMissingArg(b, "key= and ttl=", fmt.Sprintf(`@step(%q, key=[customer], ttl=30d), or ttl=forever`, b.Step.Func))
	}
	b.Step.Timed.TTL = plan.Forever
	if ttl != nil {
		b.Step.Timed.TTL = operator.TTL(s.Diags, ttl)
	}
	(&operator.Call{Compiler: &stepCompiler{s, b}, Head: head, Diags: s.Diags, Step: b.Step}).Keys()
}

// resolveExternalStep type-checks a Python step or an exec step.
func (s *scenario) resolveExternalStep(b *graph.Block) {
	maps.Copy(s.stepFiles, external.Parse(s.Graph, b, s.dir))
	s.locateScript(b.Step.External)
	b.Step.External.LogicalTypes = true
	b.Failures = append(b.Failures, graph.Failure{Port: "rejected", Kinds: []string{"step", "contract"}})
	for _, m := range b.AST.Mod("contract") {
		s.Diags.AddAt(lang.CodeMisplaced, m, "step %s takes its contract from output=", b.Name).WithHint("remove @contract")
	}
	input, output := b.AST.Head.Arg("input"), b.AST.Head.Arg("output")
	if input == nil || len(input.Value.Elems()) == 0 {
		s.reportMissingArg(b, "input=", "input=[subject, body], listing the columns that the step receives")
	} else if b.InSchema != nil {
		b.Step.External.Input = s.parseColumnList(b, b.InSchema, input.Value)
	}
	if output == nil {
		s.reportMissingArg(b, "output=", `output="contracts/score.odcs.yaml", naming the contract for the columns that the step adds`)
		return
	}
	b.AnswerSchema = s.lookupContract(b, output.Value)
	if b.AnswerSchema != nil && isODCS(output.Value.Text) {
		s.addMemberRules(b, output.Value)
	}
	if b.AnswerSchema != nil && b.InSchema != nil {
		s.buildExternalOutput(b, output.Value)
	}
}

// buildExternalOutput appends the answer's columns to the input. They keep their rules, which the engine enforces.
func (s *scenario) buildExternalOutput(b *graph.Block, at lang.Value) {
	out := &graph.Schema{}
	out.Name, out.Contract, out.Fields = b.Name, true, plainFields(b.InSchema)
	for _, f := range out.Fields {
		setLineage(b, f.Name, []string{f.Name})
	}
	for _, f := range b.AnswerSchema.Fields {
		switch {
		case f.Name == plan.AnswerRow || f.Name == plan.AnswerError:
			s.badValue(at, "the column name %q is reserved in the answer of a step", f.Name).WithHint("choose another name in the contract")
			return
		case out.Field(f.Name) != nil:
			s.Diags.AddAt(lang.CodeDuplicate, at, "the step adds column %q, which already exists", f.Name).
				WithHint("list only the new columns in the contract")
			return
		}
		added := plainField(f)
		if b.Step.External.LogicalTypes { // as in arrow.AnswerFields
			added.ReadAsBytes()
		}
		// The step itself checks the members.
		added.Rules = slicesx.Without(f.Rules, func(r plan.Rule) bool { return r.Name == member.RuleName })
		if !s.strictLists && slices.Contains(b.AnswerSchema.OptionalItems, f.Name) {
			added.NullElements, s.nullElements = true, true
		}
		out.Fields = append(out.Fields, added)
		setLineage(b, f.Name, b.Step.External.Input)
	}
	b.OutSchema, b.Contract, b.Step.External.Answer = s.registerSchema(out), out.Name, b.AnswerSchema.Name
}
