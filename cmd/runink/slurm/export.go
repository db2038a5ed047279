package slurm

import (
	"errors"
	"slices"
	"strings"
)

// environment holds the variables of a job or task.
type environment map[string]string

func (e environment) list() (out []string) {
	for name, value := range e {
		out = append(out, name+"="+value)
	}
	slices.Sort(out)
	return out
}

// exported returns the variables that --export passes on. Slurm's own always pass.
func (p *process) exported(o *options) environment {
	items, err := splitExport(o.text("export"))
	o.fail("export", err)
	all := !o.has("export") || slices.ContainsFunc(items, func(item string) bool { return strings.EqualFold(item, "ALL") })
	env := environment{}
	for _, e := range p.env {
		if name, value, ok := strings.Cut(e, "="); ok && (all || strings.HasPrefix(name, "SLURM") || slices.Contains(items, name)) {
			env[name] = value
		}
	}
	for _, item := range items {
		if name, value, ok := strings.Cut(item, "="); ok && name == "" {
			o.fail("export", errors.New("a variable has no name"))
		} else if ok {
			env[name] = value
		}
	}
	return env
}

// splitExport splits at commas. An item or a value that begins with a quote goes on to the matching quote.
func splitExport(text string) (items []string, err error) {
	var item []byte
	var quote byte
	for _, c := range []byte(text + ",") {
		switch {
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\'') && slices.Index(item, '=') == len(item)-1:
			quote = c
		case quote == 0 && c == ',':
			items, item = append(items, string(item)), nil
		default:
			item = append(item, c)
		}
	}
	if quote != 0 {
		return nil, errors.New("a quote is not closed")
	}
	return items, nil
}
