// Package template puts the values of a run's parameters into the strings of a plan.
package template

import (
	"strings"

	"github.com/runink/runink/internal/errs"
)

const op = "expand parameters"

// Text replaces each ${name} in s with the value of that parameter. Use URI for the URI of a block.
//
// Errors: Invalid if a reference is incomplete or unknown.
func Text(s string, values map[string]string) (string, error) {
	return replace(s, values, func(r reference) (string, error) { return r.value, nil })
}

// reference is one ${name} in a template.
type reference struct {
	name, value string
	before      string // the result so far
	after       string // the rest of the template
}

func replace(s string, values map[string]string, textOf func(reference) (string, error)) (string, error) {
	var out strings.Builder
	for rest := s; ; {
		literal, tail, found := strings.Cut(rest, "${")
		out.WriteString(literal)
		if !found {
			return out.String(), nil
		}
		name, after, isClosed := strings.Cut(tail, "}")
		if !isClosed {
			return "", errs.E(errs.Invalid, op, "%q: missing }", s).WithHint("write a parameter as ${name}")
		}
		value, isKnown := values[name]
		if !isKnown {
			return "", errs.E(errs.Invalid, op, "%q: unknown parameter %q", s, name).WithHint("declare it with @param(%q)", name)
		}
		text, err := textOf(reference{name: name, value: value, before: out.String(), after: after})
		if err != nil {
			return "", err
		}
		out.WriteString(text)
		rest = after
	}
}
