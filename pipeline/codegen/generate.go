// Package codegen generates a bundle's Go program: a main package that registers the user's steps with the runtime.
//
// Nothing else is generated. The shared engine runs the pipeline, and package gostep copies rows to and from the
// steps' structs. Each call to a step has a line directive, so a panic in a step reports the block's position in the
// .dsl file. This package does not run a compiler or access any files.
package codegen

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/format"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/jsonl"
)

const (
	op     = "generate code"
	module = "github.com/runink/runink/"
)

// Generate returns the files of a main package, keyed by name: main.go, and plan.json, which main.go embeds. The
// output is deterministic for a given plan.
//
// The package must be compiled where it can import the user's packages (Step.GoPkg and the packages of
// Schema.GoType), github.com/runink/runink and its sdk.
func Generate(p *plan.Plan) (map[string][]byte, error) {
	if err := p.Validate(); err != nil {
		return nil, errs.E(errs.Invalid, op, "plan: %w", err)
	}
	planJSON, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	g := &generator{plan: p, imports: map[string]string{"embed": "_", "os": "os"}}
	if err := g.main(); err != nil {
		return nil, err
	}
	src, err := g.finish()
	return map[string][]byte{"plan.json": append(planJSON, '\n'), "main.go": src}, err
}

type generator struct {
	plan    *plan.Plan
	body    strings.Builder
	imports map[string]string // package names, keyed by import path
}

func (g *generator) line(format string, args ...any) { fmt.Fprintf(&g.body, format+"\n", args...) }

// importRunink imports a package of this module and returns its name.
func (g *generator) importRunink(path string) string {
	g.imports[module+path] = path[strings.LastIndexByte(path, '/')+1:]
	return g.imports[module+path]
}

// importUser imports one of the user's packages and returns its name.
func (g *generator) importUser(path string) string {
	if g.imports[path] == "" {
		g.imports[path] = "user" + strconv.Itoa(len(g.imports))
	}
	return g.imports[path]
}

func (g *generator) main() error {
	g.line("//go:embed plan.json\nvar planJSON []byte\n")
	g.line("func main() {")
	g.line("program := %s.Program{Steps: map[string]%s.Bind{}}", g.importRunink("pipeline/engine"), g.importRunink("pipeline/operator"))
	for _, f := range formats.All {
		used := slices.ContainsFunc(g.plan.Blocks, func(b plan.Block) bool { return b.Format == f.Name })
		if used && f != &jsonl.Array && (f.Columns != nil || f.Lines != nil) {
			g.line("program.Formats = append(program.Formats, &%s.Def)", g.importRunink("pipeline/format/"+f.Name))
		}
	}
	if g.plan.HasExternalSteps() {
		g.line("program.External = %s.Bind", g.importRunink("pipeline/execstep"))
	}
	for i := range g.plan.Blocks {
		if b := &g.plan.Blocks[i]; b.Step != nil && b.Step.Func != "" {
			if err := g.step(b); err != nil {
				return &errs.Error{Kind: errs.KindOf(err), Op: "step " + b.Name, Err: err, Place: fmt.Sprintf("%s:%d:%d", b.Pos.File, b.Pos.Line, b.Pos.Col)}
			}
		}
	}
	g.line("os.Exit(%s.Main(runtime.Bundle{\nPlan: planJSON,\nProgram: program,", g.importRunink("pipeline/runtime"))
	if slices.ContainsFunc(g.plan.Edges, func(e plan.Edge) bool { return e.Remote }) {
		g.line("Links: %s.Network{},", g.importRunink("pipeline/edge/tlslink"))
	}
	if _, whyNot := g.plan.TaskSlices(); whyNot == "" {
		g.line("Tasks: %s.Listen,", g.importRunink("pipeline/tasks/tasknet"))
	}
	if g.plan.UsesLLM() {
		g.line("Models: %s.New,", g.importRunink("pipeline/llm/chat"))
	}
	g.line("}))\n}")
	return nil
}

// step writes the adapter function through which package gostep calls a step.
func (g *generator) step(b *plan.Block) error {
	var types []string // the input types, followed by the output type
	names := append(slices.Clone(b.In), b.Out)
	if b.Step.Row != "" {
		names = []string{b.Step.Row}
	} else if b.Step.Kind == plan.StepBytes {
		names = nil
	}
	for _, name := range names {
		goType := g.plan.Schemas[name].GoType
		pkg, typeName, ok := strings.CutLast(goType, ".")
		if !ok {
			return errs.E(errs.Invalid, op, "schema %s has invalid Go type %q", name, goType)
		}
		types = append(types, g.importUser(pkg)+"."+typeName)
	}
	st, in, out := b.Step, "", ""
	if len(types) > 0 {
		in, out = types[0], types[len(types)-1]
	}
	qualifiedName := g.importUser(st.GoPkg) + "." + st.Func
	call := qualifiedName + "("
	if st.Method {
		call = "step.Step("
	}
	if st.Context {
		call += "ctx, "
	}
	var bind, params, body string
	switch row := "row *" + in; {
	case st.Kind == plan.StepMap && st.Pointers:
		bind, params, body = "Map", fmt.Sprintf("%s, out *%s) error", row, out), "return "+call+"row, out)"
	case st.Kind == plan.StepMap:
		bind, params, body = "Map", fmt.Sprintf("%s, out *%s) (err error)", row, out), "*out, err = "+call+"*row)\nreturn err"
	case st.Kind == plan.StepPred:
		bind, params, body = "Filter", row+") bool", "return "+call+"*row)"
	case st.Kind == plan.StepFlatMap:
		bind, params, body = "FlatMap", fmt.Sprintf("%s, emit func(%s)) error", row, out), "return "+call+"*row, emit)"
	case st.Kind == plan.StepKeyed && st.Timed != nil && strings.Contains(st.Timed.GoType, "."):
		pkg, typeName, _ := strings.CutLast(st.Timed.GoType, ".")
		state := g.importUser(pkg) + "." + typeName
		bind, params, body = "Keyed", fmt.Sprintf("state *%s, %s, emit func(%s)) error", state, row, out), "return "+call+"state, *row, emit)"
	case st.Kind == plan.StepBatch && st.Pointers:
		bind, params, body = "Batches", fmt.Sprintf("in *sdk.Batch[%s], out *sdk.Batch[%s]) error", in, out), "return "+call+"in, out)"
	case st.Kind == plan.StepBatch:
		bind, params, body = "Slices", fmt.Sprintf("rows []%s) ([]%s, error)", in, out), "return "+call+"rows)"
	case st.Kind == plan.StepBytes:
		g.imports["io"] = "io"
		bind, params, body = "Bytes", "r io.Reader, w io.Writer) error", "return "+call+"r, w)"
	case st.Kind == plan.StepJoin && len(types) == 3:
		partner := "gostep.OrZero(right)"
		if st.Pointers {
			partner = "right"
		}
		bind, params, body = "Join", fmt.Sprintf("%s, right *%s, out *%s) (err error)", row, types[1], out), "*out, err = "+call+"*row, "+partner+")\nreturn err"
	default:
		return errs.E(errs.Unimplemented, op, "cannot generate code for a %s step", st.Kind)
	}
	before, after := "", ""
	if st.Method {
		before, after = fmt.Sprintf("gostep.Of(func(step *%s) operator.Bind {\nreturn ", qualifiedName), "\n})"
	}
	g.line("program.Steps[%q] = %s%s.%s(func(ctx *%s.Context, %s {", b.Name, before, g.importRunink("pipeline/gostep"), bind, g.importRunink("sdk"), params)
	g.lineDirective(b)
	g.line("%s\n%s\n})%s", body, resetLineMarker, after)
	return nil
}

// resetLineMarker is a placeholder that finish replaces with a line directive. The directive restores the real line
// numbers for the lines that follow.
const resetLineMarker = "//line generated:1"

// lineDirective writes a line directive that points at a block's position in the .dsl file.
func (g *generator) lineDirective(b *plan.Block) {
	if file := cmp.Or(b.Pos.File, g.plan.Source); file != "" && b.Pos.Line > 0 {
		g.line("//line %s:%d:%d", file, b.Pos.Line, max(b.Pos.Col, 1))
	}
}

// finish adds the package clause and imports, formats the source, and resolves the line directive placeholders.
func (g *generator) finish() ([]byte, error) {
	text := fmt.Sprintf("// Code generated by runink build from %s. DO NOT EDIT.\n\npackage main\n\nimport (\n", g.plan.Source)
	for path, alias := range mapsx.Sorted(g.imports) {
		text += fmt.Sprintf("%s %q\n", alias, path)
	}
	src, err := format.Source([]byte(text + ")\n\n" + g.body.String()))
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	lines := strings.Split(string(src), "\n")
	for i, l := range lines {
		if strings.TrimSpace(l) == resetLineMarker {
			lines[i] = fmt.Sprintf("//line main.go:%d", i+2)
		}
	}
	return []byte(strings.Join(lines, "\n")), nil
}
