package access

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// parseTokens parses the @token annotations of a block.
func parseTokens(g *graph.Graph, b *graph.Block) {
	for _, m := range b.AST.Mod("token") {
		arg := m.Positional(0)
		switch {
		case arg == nil: // already reported
		case b.Kind != plan.KindStep || b.IsBuiltin():
			g.Diags.AddAt(lang.CodeMisplaced, m, "@token is not allowed on %s, which is not a Go step", b.Name).
				WithHint("move it to the Go step that calls ctx.Token")
		case arg.Value.Text == "":
			g.Diags.AddAt(lang.CodeValue, m, "the audience is empty").WithHint(`specify the system that verifies the token, such as @token("vault")`)
		case slices.Contains(b.Audiences, arg.Value.Text):
			g.Diags.AddAt(lang.CodeDuplicate, m, "duplicate @token audience %s", arg.Value.Text).WithHint("remove one of them")
		case len(b.Audiences) == plan.MaxAudiences:
			g.Diags.AddAt(lang.CodeValue, m, "a step can have at most %d audiences", plan.MaxAudiences).WithHint("split the step")
		default:
			g.Params.Check(g.Diags, arg.Value)
			b.Audiences = append(b.Audiences, arg.Value.Text)
		}
	}
	slices.Sort(b.Audiences)
}

// checkTokensUsable rejects @token on a step that has no way to request a token.
func checkTokensUsable(g *graph.Graph) {
	for _, b := range g.Blocks {
		if len(b.Audiences) > 0 && b.Step != nil && b.Step.Func != "" && !b.GetsContext() {
			m := b.AST.Mod("token")[0]
			g.Diags.AddAt(lang.CodeSignature, m, "%s cannot request a token because it has no *sdk.Context parameter", b.Step.Func).
				WithHint("add a *sdk.Context as the first parameter and call its Token method")
		}
	}
}
