// Package external parses the arguments of Python steps and exec steps, and finds their files. It never runs them.
package external

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

const defaultTimeout = 10 * time.Minute

type parser struct {
	*graph.Graph
	block   *graph.Block
	step    *plan.External
	dir     string
	digests map[string][]byte
}

// Parse sets b.Step, apart from its input columns and its answer. dir is the directory of the .dsl file. Parse returns
// the digest of each file of the step.
func Parse(g *graph.Graph, b *graph.Block, dir string) map[string][]byte {
	p := &parser{Graph: g, block: b, dir: dir, digests: map[string][]byte{}, step: &plan.External{System: b.System, Timeout: defaultTimeout}}
	b.Step = &plan.Step{Kind: plan.StepExec, External: p.step}
	head := b.AST.Head
	if name := head.Positional(0).Value; name.Text != string(plan.StepExec) {
		p.parseTarget(name)
	}
	for i := range head.Args {
		p.parseArg(&head.Args[i])
	}
	if p.step.Script == "" && len(p.step.Command) == 0 {
		g.Diags.AddAt(lang.CodeValue, b, "step %q requires command=", b.Name).WithHint(`write command=["./score", "--fast"]`)
	}
	if b.PackagesArg != nil {
		p.addPackages(b.PackagesArg.Value)
	}
	if b.UsesGPUs { // Each process would load its own copy of the model into the GPU.
		p.step.Processes = cmp.Or(p.step.Processes, 1)
	}
	slices.Sort(p.step.Files)
	return p.digests
}

func (p *parser) badValue(v lang.Value, format string, args ...any) *lang.Diagnostic {
	return p.Diags.AddAt(lang.CodeValue, v, format, args...)
}

func (p *parser) parseTarget(v lang.Value) {
	p.step.Script, p.step.Target, _ = strings.Cut(v.Text, ":")
	if !graph.IsIdent(p.step.Target) {
		p.badValue(v, "%q does not name a function or a class", v.Text).WithHint(`write "%s:NAME"`, p.step.Script)
	}
	p.addScript(v)
}

func (p *parser) parseArg(a *lang.Arg) {
	isPython := p.step.Script != ""
	switch key := a.Key; {
	case a.Column:
		p.parseSetting(a)
	case slices.Contains([]string{"", "name", "from", "when", "on_error", "input", "output", "within", "reads", "writes"}, key): // These are checked elsewhere.
	case slices.Contains([]string{"with", "on", "kind", "key"}, key):
		p.Diags.Add(lang.CodeKey, a.KeyPos, len(key), "step %s cannot join or group rows, so it has no key %q", p.block.Name, key).
			WithHint("add a built-in step before it; to pass a setting with this name, write `%s`=…", key)
	case key == "python" && isPython, key == "command" && !isPython:
		p.parseCommand(a.Value)
	case key == "files":
		for _, v := range a.Value.Elems() {
			p.addFiles(v, v.Text)
		}
	case key == "timeout":
		p.step.Timeout = operator.Span(p.Diags, key, a.Value, time.Millisecond)
	case key == "batch_size":
		p.step.BatchSize = p.parseCount(a)
	case key == "processes":
		p.step.Processes = p.parseCount(a)
	default:
		p.parseSetting(a)
	}
}

func (p *parser) parseCommand(list lang.Value) {
	p.step.Command = list.Strings()
	for i, v := range list.Elems() {
		p.Params.Check(p.Diags, v)
		if i == 0 && p.step.Script == "" && strings.HasPrefix(v.Text, "./") {
			p.addFiles(v, v.Text)
		}
	}
}

func (p *parser) parseCount(a *lang.Arg) int {
	n, err := strconv.ParseInt(a.Value.Text, 10, 32)
	if err != nil || n < 1 {
		p.badValue(a.Value, "%s must be a positive integer, not %q", a.Key, a.Value.Text).WithHint("write %s=4", a.Key)
	}
	return int(n)
}

func (p *parser) parseSetting(a *lang.Arg) {
	text, err := json.Marshal(p.settingOf(a.Value))
	if err != nil {
		p.badValue(a.Value, "%s: %v", a.Key, err).WithHint("put the value in quotes")
	}
	p.block.Step.Settings = append(p.block.Step.Settings, plan.Named{Name: a.Key, Expr: string(text), Type: "json"})
}

// Python has spellings that JSON lacks. As a string, False would be true.
var (
	pythonConstants = map[string]string{"True": "true", "False": "false", "None": "null"}
	pythonFloat     = lazyregexp.New(`^(-?)(?:\.(\d+)|(\d+)\.)$`)
)

// settingOf returns the JSON value of a setting. Without quotes, numbers, booleans and null keep their meaning.
func (p *parser) settingOf(v lang.Value) any {
	switch {
	case v.Kind == lang.ValueList:
		return slicesx.Map(v.List, p.settingOf)
	case v.Kind == lang.ValueBare && json.Valid([]byte(v.Text)):
		return json.RawMessage(v.Text)
	case v.Kind == lang.ValueBare && pythonConstants[v.Text] != "":
		return json.RawMessage(pythonConstants[v.Text])
	case v.Kind == lang.ValueBare && pythonFloat().MatchString(v.Text):
		m := pythonFloat().FindStringSubmatch(v.Text)
		return json.RawMessage(m[1] + cmp.Or(m[3], "0") + "." + cmp.Or(m[2], "0"))
	}
	p.Params.Check(p.Diags, v)
	return v.Text
}
