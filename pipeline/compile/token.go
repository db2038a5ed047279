package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// audiencesOf reads the @token annotations of a block.
func (s *scenario) audiencesOf(b *block) {
	for _, m := range b.ast.Mod("token") {
		arg := m.Positional(0)
		switch {
		case arg == nil: // reported
		case b.Kind != plan.KindStep || b.builtin():
			s.diags.Add(lang.CodeMisplaced, m.Pos, m.Width(), "@token on %s, which is not a Go step", b.Name).
				WithHint("put it on the Go step that calls ctx.Token")
		case arg.Value.Text == "":
			s.diags.Add(lang.CodeValue, m.Pos, m.Width(), "the audience is empty").WithHint(`name the system that verifies the token, such as @token("vault")`)
		case slices.Contains(b.Audiences, arg.Value.Text):
			s.diags.Add(lang.CodeDuplicate, m.Pos, m.Width(), "the audience %s is named twice in a block", arg.Value.Text).WithHint("remove one of them")
		case len(b.Audiences) == plan.MaxAudiences:
			s.diags.Add(lang.CodeValue, m.Pos, m.Width(), "a step has at most %d audiences", plan.MaxAudiences).WithHint("split the step")
		default:
			s.params.check(s.diags, arg.Value)
			b.Audiences = append(b.Audiences, arg.Value.Text)
		}
	}
	slices.Sort(b.Audiences)
}

// unusedTokens refuses tokens that a step has no way to ask for.
func (s *scenario) unusedTokens() {
	for _, b := range s.blocks {
		if len(b.Audiences) > 0 && b.Step != nil && b.Step.Func != "" && !b.getsContext() {
			m := b.ast.Mod("token")[0]
			s.diags.Add(lang.CodeSignature, m.Pos, m.Width(), "%s cannot ask for a token: it takes no *sdk.Context", b.Step.Func).
				WithHint("give the function a leading *sdk.Context, and call its method Token")
		}
	}
}
