package compile

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/external"
	"github.com/runink/runink/pipeline/compile/gotypes"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
)

// A stream resumes with the plan of its checkpoint while its code is unchanged. This file finds that out from the syntax alone, and
// ignores all diagnostics, because the code may no longer compile. Whatever it cannot read counts as a change.

// Code is one scenario of a .dsl file that has not been compiled.
type Code struct {
	Name, Scenario, Herd string // as in plan.Plan
	IsStreaming          bool

	s   *scenario
	src []byte
}

// ReadCode returns the scenarios of the .dsl file at path. forCluster is true if their plans will become bundles.
//
// Errors: those of ReadSource, and of reading the file's project.
func ReadCode(ctx context.Context, path string, forCluster bool) ([]*Code, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, errs.Wrap("compile", err)
	}
	src, err := ReadSource(path)
	if err != nil {
		return nil, err
	}
	r := &Result{Dir: filepath.Dir(abs), Diags: &lang.Diagnostics{}}
	member, err := findMember(ctx, r.Dir)
	if err != nil {
		return nil, err
	}
	r.File = lang.Parse(filepath.Base(abs), src, r.Diags)
	lang.CheckFile(r.File, r.Diags)
	vars := member.variables()
	vars.expandFile(r.File)
	var all []*Code
	for _, sc := range r.File.Scenarios {
		s := newScenario(ctx, r, sc, nil)
		s.options = options{forCluster: forCluster, member: member, managedTables: newTableCache(ctx, r.Dir)}
		s.vars = vars
		s.parseName()
		s.parseSectionAnnotations()
		s.applyTarget()
		all = append(all, &Code{Name: s.name, Scenario: sc.Title(), Herd: s.herd, IsStreaming: slices.ContainsFunc(sc.Blocks, isFollowedSource), s: s, src: src})
	}
	return all, nil
}

// Match says whether a plan was compiled from some Code.
type Match int

// The values of Match.
const (
	Changed Match = iota
	// Unproven means that nothing is known to have changed, but the plan lacks plan.Stream.DeclarationsDigest.
	Unproven
	Unchanged
)

// Reuse compares the code with the plan of a stream. Unless it has Changed, Reuse updates p for the current directory and servers, and
// returns it as if it had been compiled. It can be called once.
func (c *Code) Reuse(p *plan.Plan) (*Result, Match) {
	s := c.s
	r := &Result{Dir: s.dir, File: s.file, Diags: s.Diags, Plans: []*plan.Plan{p}}
	s.loader = gotypes.NewLoader(s.ctx, s.dir, hasGoSteps(s.file), s.Diags)
	s.directories = parseUses(r, s.loader, s.member)
	s.Files, r.Files = s.directories, s.directories
	s.loadReferences()
	scripts := s.loadExternalSteps(p)
	if p.Stream == nil || p.Name != s.name || p.Herd != s.herd || p.CodeDigest != s.codeDigest(c.src) || !s.hasPromptsOf(p) || !s.hasTablesOf(p) {
		return nil, Changed
	}
	recorded, current := p.Stream.DeclarationsDigest, s.declarationsDigest()
	if recorded != current && recorded != "" {
		return nil, Changed
	}
	if s.relocate(p) != nil { // The compilation reports the connector's error at its place.
		return nil, Changed
	}
	p.Stream.DeclarationsDigest = current
	for step, script := range scripts {
		step.Script = script
	}
	if recorded != current {
		return r, Unproven
	}
	return r, Unchanged
}

// loadReferences reads the queries, Go packages and contracts that compiling the file would read. The scenarios of a file
// share their Go packages and variables.
func (s *scenario) loadReferences() {
	for _, sc := range s.file.Scenarios {
		owner := s
		if sc != s.ast {
			owner = &scenario{Graph: s.Graph, loader: s.loader, vars: s.vars, directories: s.directories}
		}
		for _, b := range sc.Blocks {
			owner.loadReferencesOf(b)
		}
	}
}

func (s *scenario) loadReferencesOf(b *lang.Block) {
	if b.QueryFile() != "" {
		(&expansion{s: s, b: &graph.Block{AST: b}, written: b}).load()
	}
	name := b.Head.Positional(0)
	isStep := b.Head.Name == string(plan.KindStep) && name != nil
	if isStep && graph.IsGoName(name.Value.Text) {
		s.loader.LoadStep(name.Value)
	}
	if output := b.Head.Arg("output"); output != nil && (b.Head.Name == "llm" || isStep && graph.IsExternalName(name.Value.Text)) {
		s.loadContract(output.Value)
	}
	for _, m := range b.Mod("contract") {
		if contract := m.Positional(0); contract != nil {
			s.loadContract(contract.Value)
		}
	}
}

func (s *scenario) loadContract(v lang.Value) {
	if !isODCS(v.Text) {
		s.loader.LookupContract(v)
		return
	}
	file, _, _ := strings.Cut(v.Text, "#")
	_, _ = s.readContractFile(file) // A missing file changes the digest, and the compilation then reports it.
}

// loadExternalSteps reads the files of the plan's Python and exec steps, and returns where each script is now.
func (s *scenario) loadExternalSteps(p *plan.Plan) map[*plan.External]string {
	scripts := map[*plan.External]string{}
	for _, stored := range p.Blocks {
		b := &graph.Block{AST: s.blockAt(stored.Pos)}
		if b.AST == nil || !stored.IsExternal() {
			continue
		}
		if packages := stored.Packages(); packages != nil {
			b.PackagesArg = &lang.Arg{Value: lang.Value{Text: packages.Dir}}
		}
		maps.Copy(s.stepFiles, external.Parse(s.Graph, b, s.dir))
		s.locateScript(b.Step.External)
		scripts[stored.Step.External] = b.Step.External.Script
	}
	return scripts
}

func (s *scenario) hasPromptsOf(p *plan.Plan) bool {
	for _, b := range p.Blocks {
		if !b.UsesLLM() {
			continue
		}
		if text, err := os.ReadFile(s.directories.path(b.Step.LLM.PromptFile)); err != nil || string(text) != b.Step.LLM.Prompt {
			return false
		}
	}
	return true
}

// hasTablesOf reports whether the managed tables and definitions are as they were when p was compiled.
func (s *scenario) hasTablesOf(p *plan.Plan) bool {
	for name, digest := range p.Definitions {
		if info, err := s.managedTables.find(s.herd, name, 0); err != nil || info.Definition == nil || info.Definition.Digest() != digest {
			return false
		}
	}
	for _, b := range p.Blocks {
		if b.TableColumns == nil {
			continue
		}
		if info, err := s.managedTables.find(s.herd, b.ManagedTable(), b.TableVersion); err != nil || !slices.Equal(info.Schema.Columns(), b.TableColumns) {
			return false
		}
	}
	return true
}

// readContractFile reads an ODCS file, and records it for declarationsDigest.
func (s *scenario) readContractFile(file string) ([]byte, error) {
	data, err := os.ReadFile(s.directories.path(file))
	mapsx.Set(&s.contractFiles, file, data)
	return data, err
}

// declarationsDigest returns plan.Stream.DeclarationsDigest.
func (s *scenario) declarationsDigest() string {
	declarations := s.loader.ImportedTypes()
	maps.Copy(declarations, s.contractFiles)
	if len(declarations) == 0 {
		return ""
	}
	return "sha256:" + gomod.Digest(declarations)
}
