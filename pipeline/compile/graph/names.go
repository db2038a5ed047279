package graph

import (
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// A pipeline may have several built-in steps of the same kind, such as filters. Most of them need no name, because
// each one reads the step above it. Unique names are required only if something refers to one of these steps.

// IsUnnamedStep reports whether b is a built-in step without name=.
func IsUnnamedStep(b *Block) bool {
	head := b.AST.Head
	return b.Kind == plan.KindStep && head.Arg("name") == nil && head.Positional(0) != nil && !IsGoName(head.Positional(0).Value.Text)
}

// ReportAmbiguousName adds a diagnostic and returns true if a reference matches several steps.
func (g *Graph) ReportAmbiguousName(pos plan.Pos, name string) bool {
	if !g.DuplicateNames[name] {
		return false
	}
	g.Diags.Add(lang.CodeDuplicate, pos, len(name), "several steps are named %q", name).WithHint(`add name="…" to the step that you mean`)
	return true
}

// IsGoName reports whether s starts with an upper-case letter, as the name of a Go step does, and is not a Python file. The
// name may follow the qualifier of a @use.
func IsGoName(s string) bool {
	name := withoutQualifier(s)
	return name != "" && 'A' <= name[0] && name[0] <= 'Z' && !IsExternalName(s)
}

func withoutQualifier(s string) string {
	if qualifier, name, ok := strings.Cut(s, "."); ok && IsIdent(qualifier) && IsIdent(name) {
		return name
	}
	return s
}

// IsExternalName reports whether the first argument of @step is "exec" or has the form "FILE.py:NAME".
func IsExternalName(s string) bool {
	file, _, _ := strings.Cut(s, ":")
	return s == string(plan.StepExec) || strings.HasSuffix(file, ".py")
}

// DefaultStepName returns the name of a step without name=, given the first argument of @step.
func DefaultStepName(s string) string {
	if _, target, ok := strings.Cut(s, ".py:"); ok {
		return target
	}
	if IsGoName(s) {
		return withoutQualifier(s)
	}
	return s
}

// Slug converts a name to a DNS label: JoinAirport becomes join-airport. The result has at most 40 bytes, which
// leaves space for prefixes within the 63-byte limit.
func Slug(s string) string {
	var b strings.Builder
	afterLower := false
	for _, r := range s {
		switch {
		case 'A' <= r && r <= 'Z':
			if afterLower {
				b.WriteByte('-')
			}
			b.WriteRune(r - 'A' + 'a')
			afterLower = false
		case 'a' <= r && r <= 'z' || '0' <= r && r <= '9':
			b.WriteRune(r)
			afterLower = true
		default:
			b.WriteByte('-')
			afterLower = false
		}
	}
	out := strings.Join(strings.FieldsFunc(b.String(), func(r rune) bool { return r == '-' }), "-")
	if len(out) > 40 {
		out = strings.TrimRight(out[:40], "-")
	}
	if out == "" {
		out = "x"
	}
	return out
}

// AppendUnique appends s to list, unless list already contains it.
func AppendUnique(list []string, s string) []string {
	for _, x := range list {
		if x == s {
			return list
		}
	}
	return append(list, s)
}
