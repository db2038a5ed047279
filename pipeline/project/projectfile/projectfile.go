// Package projectfile reads runink.yaml, which names a project and its targets. It reports every problem in the file with
// its position, and ignores no key.
package projectfile

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/lang/projectroot"
)

// File is a valid runink.yaml.
type File struct {
	Root string // absolute path of the project's directory
	Name string
	// Targets is in the order of the file. If the file has none, it holds one without a name or a herd.
	Targets []*Target
}

// Target is a place in which a project runs.
type Target struct {
	Name, Herd, Account string
	Fallback            string // a herd
	Paused              bool
	// Vars includes the variables that the file defines for all targets.
	Vars map[string]string
}

// Target returns the target with a name, or the first if name is empty.
//
// Errors: Invalid.
func (f *File) Target(name string) (*Target, error) {
	i := slices.IndexFunc(f.Targets, func(t *Target) bool { return t.Name == name || name == "" })
	if i < 0 {
		return nil, errs.E(errs.Invalid, "", "project %s has no target %q", f.Name, name).WithField("--target").
			WithHint("the targets in %s are: %s", projectroot.FileName, cmp.Or(f.TargetNames(), "none"))
	}
	return f.Targets[i], nil
}

// TargetNames lists the targets for a message.
func (f *File) TargetNames() string {
	var names []string
	for _, t := range f.Targets {
		names = append(names, t.Name)
	}
	return strings.Join(names, ", ")
}

const maxSize = 1 << 20

// Read reads the file in the directory root. It returns nil if it has added errors to diags, whose positions are relative to root.
func Read(root string, diags *lang.Diagnostics) *File {
	p := &parser{diags: diags}
	path := filepath.Join(root, projectroot.FileName)
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > maxSize) {
		p.report(&yaml.Node{}, "it is not a file of at most %d bytes", maxSize)
		return nil
	}
	src, err := os.ReadFile(path)
	if err != nil {
		p.report(&yaml.Node{}, "%v", err)
		return nil
	}
	text := lang.NormalizeSource(src)
	diags.AddSource(projectroot.FileName, []byte(text))
	f := p.parse(text)
	if p.hasFailed {
		return nil
	}
	f.Root = root
	return f
}

type parser struct {
	diags     *lang.Diagnostics
	hasFailed bool
	merges    int
}

func (p *parser) report(at *yaml.Node, format string, args ...any) *lang.Diagnostic {
	p.hasFailed = true
	return p.diags.Add(lang.CodeProject, plan.Pos{File: projectroot.FileName, Line: at.Line, Col: at.Column}, len(at.Value), format, args...)
}

func (p *parser) parse(text string) *File {
	top := p.document(text)
	if top == nil {
		return nil
	}
	f := &File{}
	var shared map[string]string
	var targets []entry
	hasName := false
	for _, e := range p.entries(top, "the file") {
		switch e.key.Value {
		case "name":
			hasName = true
			f.Name = p.label(e, "project name")
		case "vars":
			shared = p.vars(e.value)
		case "targets":
			targets = p.entries(e.value, "targets")
		default:
			p.reportUnknown(e.key, "name", "vars", "targets")
		}
	}
	if !hasName && top.Kind == yaml.MappingNode {
		p.report(top, "the project has no name").WithHint("add a line such as `name: shop`")
	}
	for _, e := range targets {
		f.Targets = append(f.Targets, p.target(e, shared))
	}
	p.checkSameVars(f.Targets, targets)
	if len(targets) == 0 {
		f.Targets = []*Target{{Vars: shared}}
	}
	return f
}

func (p *parser) target(of entry, shared map[string]string) *Target {
	t := &Target{Name: of.key.Value, Vars: map[string]string{}}
	if t.Name == "" {
		p.report(of.key, "the target has no name").WithHint("name it, for example dev")
	}
	maps.Copy(t.Vars, shared)
	for _, e := range p.entries(of.value, "target "+t.Name) {
		switch e.key.Value {
		case "herd":
			t.Herd = p.label(e, "herd name")
		case "account":
			t.Account, _ = p.text(e)
		case "schedules":
			state, ok := p.text(e)
			if ok && state != "paused" && state != "active" {
				p.report(e.value, "schedules must be active or paused, not %q", state).WithHint("write `schedules: paused`, or remove the key")
			}
			t.Paused = state == "paused"
		case "vars":
			maps.Copy(t.Vars, p.vars(e.value))
		case "fallback":
			t.Fallback = p.label(e, "herd name")
		default:
			p.reportUnknown(e.key, "herd", "fallback", "account", "schedules", "vars")
		}
	}
	return t
}

// checkSameVars lets a check with one target find the variables that are missing in any.
func (p *parser) checkSameVars(targets []*Target, at []entry) {
	definedBy := map[string]string{}
	for _, t := range targets {
		for name := range t.Vars {
			definedBy[name] = t.Name
		}
	}
	for i, t := range targets {
		for name, definer := range mapsx.Sorted(definedBy) {
			if _, ok := t.Vars[name]; !ok {
				p.report(at[i].key, "target %s lacks the variable %s, which target %s has", t.Name, name, definer).
					WithHint("define it here too, or give it a default under the top-level key vars")
			}
		}
	}
}

func (p *parser) vars(n *yaml.Node) map[string]string {
	vars := map[string]string{}
	for _, e := range p.entries(n, "vars") {
		value, _ := p.text(e)
		if !graph.IsIdent(e.key.Value) {
			p.report(e.key, "invalid variable name %q", e.key.Value).WithHint("use letters, digits and _, and do not start with a digit")
		} else if e.value.Style == 0 && strings.IndexAny(value, "“„‘«") == 0 {
			p.report(e.value, "variable %s begins with a typographic quote", e.key.Value).WithHint(`write " instead; to keep it, put the whole value in "…"`)
		} else if strings.ContainsAny(value, "\r\n") {
			p.report(e.key, "variable %s has more than one line", e.key.Value).WithHint("write it on one line")
		}
		vars[e.key.Value] = value
	}
	return vars
}

type entry struct{ key, value *yaml.Node }

const nullTag, mergeTag = "!!null", "!!merge"

// entries returns the pairs of a mapping, without repeated keys. Those of a merge key (<<) follow, unless the mapping has their keys.
func (p *parser) entries(n *yaml.Node, what string) (all []entry) {
	if n.Kind != yaml.MappingNode {
		if n.Tag != nullTag {
			p.report(n, "%s must be a mapping", what).WithHint("write one `KEY: VALUE` on each line")
		}
		return nil
	}
	isSeen := map[string]bool{}
	var merged []entry
	for pair := range slices.Chunk(n.Content, 2) {
		e := entry{pair[0], cmp.Or(pair[1].Alias, pair[1])}
		if e.key.Tag == mergeTag {
			merged = append(merged, p.mergedEntries(e.value)...)
			continue
		}
		if isSeen[e.key.Value] {
			p.report(e.key, "duplicate key %q", e.key.Value).WithHint("remove one of them")
			continue
		}
		isSeen[e.key.Value] = true
		all = append(all, e)
	}
	for _, e := range merged {
		if !isSeen[e.key.Value] {
			isSeen[e.key.Value], all = true, append(all, e)
		}
	}
	return all
}

func (p *parser) mergedEntries(value *yaml.Node) (all []entry) {
	const maxMerges = 1000 // A mapping can merge itself.
	if p.merges++; p.merges == maxMerges {
		p.report(value, "the file has too many merge keys, or a mapping that merges itself").WithHint("write the keys out")
	}
	mappings := []*yaml.Node{value}
	if value.Kind == yaml.SequenceNode {
		mappings = value.Content
	}
	for i := 0; i < len(mappings) && p.merges < maxMerges; i++ {
		all = append(all, p.entries(cmp.Or(mappings[i].Alias, mappings[i]), "the value of <<")...)
	}
	return all
}

// text returns a value as it is written, so that 010 and 1.10 keep their digits.
func (p *parser) text(e entry) (_ string, ok bool) {
	if e.value.Kind != yaml.ScalarNode || e.value.Tag == nullTag {
		p.report(e.key, "%s needs a single value", e.key.Value).WithHint(`write %s: "…"`, e.key.Value)
		return "", false
	}
	return e.value.Value, true
}

func (p *parser) label(e entry, what string) string {
	text, ok := p.text(e)
	if ok && graph.Slug(text) != text {
		p.report(e.value, "invalid %s %q", what, text).WithHint("use at most 40 lower-case letters, digits and hyphens, as in %q", graph.Slug(text))
	}
	return text
}

func (p *parser) reportUnknown(key *yaml.Node, valid ...string) {
	p.report(key, "unknown key %q", key.Value).WithHint("%s", cmp.Or(lang.DidYouMean(key.Value, valid), "the valid keys are "+strings.Join(valid, ", ")))
}
