package expr_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/runink/runink/pipeline/expr"
)

var update = flag.Bool("update", false, "write docs/pipelines/expressions.md")

// The expressions page matches the operator and function tables.
func TestPage(t *testing.T) {
	text, err := os.ReadFile("page.md.tmpl")
	if err != nil {
		t.Fatal(err)
	}
	functions, group := "", ""
	for _, f := range expr.Functions() {
		if f.Group != group {
			if group != "" {
				functions += "\n"
			}
			group = f.Group
			functions += "### " + group + "\n\n| function | types | result | examples |\n|---|---|---|---|\n"
		}
		functions += fmt.Sprintf("| `%s` | %s | %s | %s |\n", f.Usage, formatSignatures(f), f.Doc, examples(f))
	}
	operators := "| operator | result | examples |\n|---|---|---|\n"
	for _, f := range expr.Operators() {
		operators += fmt.Sprintf("| `%s` | %s | %s |\n", strings.ReplaceAll(f.Usage, "; ", "`, `"), f.Doc, examples(f))
	}
	want := strings.NewReplacer("{{operators}}", operators, "{{functions}}", functions).Replace(string(text))
	const page = "../../docs/pipelines/expressions.md"
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Errorf("docs/pipelines/expressions.md is out of date; regenerate it with go test ./pipeline/expr -update (-want +got):\n%s", diff)
	}
}

func examples(f expr.Function) string {
	var list []string
	for _, e := range f.Examples {
		list = append(list, fmt.Sprintf("`%s` is `%s`", e.Expr, e.Value))
	}
	return strings.Join(list, "<br>")
}

// formatSignatures formats the overloads of a function. Overloads with the same number of arguments and the same
// result type share a line.
func formatSignatures(f expr.Function) string {
	type form struct {
		args   [][]string
		result string
	}
	var forms []form
	for i := range f.Forms {
		s := f.Forms[i].Signature()
		result := expr.KindName(s.Result)
		if s.Nullable {
			result += " or null"
		}
		at := slices.IndexFunc(forms, func(o form) bool { return len(o.args) == len(s.Args) && o.result == result })
		if at < 0 {
			at = len(forms)
			forms = append(forms, form{args: make([][]string, len(s.Args)), result: result})
		}
		for j, k := range s.Args {
			if !slices.Contains(forms[at].args[j], k.String()) {
				forms[at].args[j] = append(forms[at].args[j], k.String())
			}
		}
	}
	var out []string
	for _, o := range forms {
		var args []string
		for _, a := range o.args {
			args = append(args, strings.Join(a, "/"))
		}
		out = append(out, strings.Join(args, ", ")+" → "+o.result)
	}
	if out == nil {
		return "any"
	}
	return strings.Join(out, "<br>")
}

// Every overload appears in an example, so that TestFunctionExamples covers it. Overloads that parse timestamps and
// durations are exempt, because their literal calls are folded at compile time. TestNullsInExpressions calls them
// with columns instead.
func TestEveryFormHasAnExample(t *testing.T) {
	used := map[*expr.Form]bool{}
	var visit func(n *expr.Node)
	visit = func(n *expr.Node) {
		used[n.Form] = true
		for _, a := range n.Args {
			visit(a)
		}
	}
	for _, f := range expr.Functions() {
		for _, e := range f.Examples {
			n, err := expr.Parse(e.Expr, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			visit(n)
		}
	}
	for _, f := range expr.Functions() {
		for i := range f.Forms {
			s := f.Forms[i].Signature()
			constant := s.CanFail && (s.Result == expr.Time || s.Result == expr.Duration)
			if !used[&f.Forms[i]] && !constant {
				t.Errorf("%s: no example for the overload with arguments %v", f.Usage, s.Args)
			}
		}
	}
}
