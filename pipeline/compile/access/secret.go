package access

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// parseSecrets parses the @secret annotations of a block. Go, external and @llm steps and connectors can use secrets. Local
// files and built-in steps cannot.
func parseSecrets(g *graph.Graph, b *graph.Block) {
	mods := b.AST.Mod("secret")
	for _, m := range mods {
		arg := m.Positional(0)
		if arg == nil {
			continue // already reported
		}
		switch {
		case b.IsLLM():
			if as := m.Arg("as"); as == nil || as.Value.Text != "auth" || len(b.Secrets) > 0 {
				g.Diags.AddAt(lang.CodeValue, m, "an @llm step takes exactly one secret, its provider's API key").WithHint(`write a single @secret(%q, as="auth")`, arg.Value.Text)
				continue
			}
		case b.IsExternal():
			if as := m.Arg("as"); as == nil || !strings.HasPrefix(as.Value.Text, "env:") {
				g.Diags.AddAt(lang.CodeValue, m, "step %s can read a secret only from an environment variable", b.Name).WithHint(`write @secret(%q, as="env:NAME")`, arg.Value.Text)
				continue
			}
		case b.Connector != nil:
			if as := m.Arg("as"); as == nil || as.Value.Text != "auth" {
				g.Diags.AddAt(lang.CodeValue, m, `@secret on a @%s is passed to its connector and requires as="auth"`, b.Kind).WithHint(`write @secret(%q, as="auth")`, arg.Value.Text)
				continue
			}
		case plan.Scheme(b.URI) != "": // a connector error was already reported
			continue
		case b.Kind == plan.KindSource, b.Kind == plan.KindSink:
			g.Diags.AddAt(lang.CodeMisplaced, m, "@secret is not allowed on a file @%s, which needs no credentials", b.Kind).WithHint("remove it")
			continue
		case b.Kind != plan.KindStep:
			g.Diags.AddAt(lang.CodeMisplaced, m, "@secret is not allowed on a @%s", b.Kind).
				WithHint("move it to the @step that reads the secret")
			continue
		case b.IsBuiltin():
			g.Diags.AddAt(lang.CodeMisplaced, m, "@secret is not allowed on built-in step %s, which cannot read secrets", b.Name).
				WithHint("move it to the Go step that reads the secret")
			continue
		}
		if x, ok := parseSecret(g, b, m, arg.Value); ok && checkSecretConflicts(g, b, &x, m) {
			b.Secrets = append(b.Secrets, x)
		}
	}
	slices.SortFunc(b.Secrets, graph.CompareSecrets)
}

// parseSecret parses one @secret annotation.
func parseSecret(g *graph.Graph, b *graph.Block, m *lang.Annotation, path lang.Value) (plan.Secret, bool) {
	x := plan.Secret{Path: path.Text, Pos: m.Pos}
	if !plan.IsSecretPath(x.Path) {
		d := g.Diags.AddAtText(lang.CodeValue, path, "invalid secret path %q", x.Path)
		if lower := strings.ToLower(x.Path); plan.IsSecretPath(lower) {
			d.WithHint("secret paths are lower case; write %q", lower)
		} else {
			d.WithHint("use up to %d characters from a-z 0-9 . _ / -, starting with a letter or digit; ${…} is not allowed", plan.MaxSecretPath)
		}
		return x, false
	}
	as := m.Arg("as")
	if as == nil {
		return x, true
	}
	v := as.Value
	name, isEnv := strings.CutPrefix(v.Text, "env:")
	at := func(skip int) (plan.Pos, int) { return v.At(skip), max(len(v.Text)-skip, 1) }
	switch {
	case v.Text == "auth" && (b.Connector != nil || b.IsLLM()):
		x.Auth = true
	case v.Text == "auth":
		pos, width := at(0)
		g.Diags.Add(lang.CodeValue, pos, width, `as="auth" applies only to an @llm step, or to a source or sink with a connector`).WithHint("read the secret with ctx.Secret, or write as=\"env:%s\" or as=\"file\"", suggestEnvName(x.Path))
		return x, false
	case v.Text == "file":
		if x.File = plan.SecretFileName(x.Path); len(x.File) > plan.MaxSecretFile {
			g.Diags.AddAtText(lang.CodeValue, path, "the path of a secret with as=\"file\" must not exceed %d characters", plan.MaxSecretFile).
				WithHint("shorten the path, or omit as= and read the secret with ctx.Secret(%q)", x.Path)
			return x, false
		}
	case isEnv && !plan.IsVariable(name):
		pos, width := at(len("env:"))
		g.Diags.Add(lang.CodeValue, pos, width, "invalid environment variable name %q", name).
			WithHint("use letters, digits and _, and do not start with a digit: as=\"env:%s\"", suggestEnvName(x.Path))
		return x, false
	case isEnv && plan.ReservedVariable(name):
		pos, width := at(len("env:"))
		g.Diags.Add(lang.CodeValue, pos, width, "environment variable %s is reserved by the runtime", name).
			WithHint("choose a different name, such as as=\"env:%s\"", suggestEnvName(x.Path))
		return x, false
	case isEnv:
		x.Env = name
	default:
		pos, width := at(0)
		g.Diags.Add(lang.CodeValue, pos, width, "as= must be env:NAME or file, not %q", v.Text).
			WithHint("%s", cmp.Or(lang.DidYouMean(v.Text, []string{"file", "env:" + suggestEnvName(x.Path)}), "write as=\"env:"+suggestEnvName(x.Path)+"\" or as=\"file\""))
		return x, false
	}
	return x, true
}

// suggestEnvName returns the conventional environment variable name for a secret path.
func suggestEnvName(path string) string {
	name := strings.ToUpper(strings.Map(func(r rune) rune {
		if strings.ContainsRune("./-", r) {
			return '_'
		}
		return r
	}, path))
	if name[0] <= '9' {
		return "_" + name
	}
	return name
}

// checkSecretConflicts reports whether x can be added to b. It rejects the same secret twice in one block. It also
// rejects two secrets anywhere in the pipeline that use the same environment variable or file, because all slices
// share one process in a local run.
func checkSecretConflicts(g *graph.Graph, b *graph.Block, x *plan.Secret, m *lang.Annotation) bool {
	blocks := []*graph.Block{b}
	for _, o := range g.Blocks {
		if o != b {
			blocks = append(blocks, o)
		}
	}
	for _, o := range blocks {
		for _, y := range o.Secrets {
			conflict, hint := "", "use a different name or as= value for one of them"
			switch {
			case o == b && graph.CompareSecrets(*x, y) == 0:
				conflict, hint = "secret "+x.Path+" is listed twice in this block", "remove one of them"
			case x.Path == y.Path:
			case x.Env != "" && x.Env == y.Env:
				conflict = "environment variable " + x.Env + " is used for two secrets, " + y.Path + " and " + x.Path
			case x.File != "" && x.File == y.File:
				conflict = "file " + x.File + " is used for two secrets, " + y.Path + " and " + x.Path
			}
			if conflict != "" {
				g.Diags.AddAt(lang.CodeDuplicate, m, "%s", conflict).Note("the first one is at %s", y.Pos).WithHint("%s", hint)
				return false
			}
		}
	}
	return true
}

// checkSecretsReadable reports an error if a step declares a secret but has no way to read it.
func checkSecretsReadable(g *graph.Graph) {
	for _, b := range g.Blocks {
		if b.Step == nil || b.Step.Func == "" || b.GetsContext() {
			continue
		}
		for _, x := range b.Secrets {
			if x.Env == "" && x.File == "" {
				g.Diags.Add(lang.CodeSignature, x.Pos, len("@secret"), "%s cannot read secret %s because it has no *sdk.Context parameter", b.Step.Func, x.Path).
					WithHint("add a *sdk.Context as the first parameter, or write as=\"env:%s\" or as=\"file\"", suggestEnvName(x.Path))
			}
		}
	}
}
