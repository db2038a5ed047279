package lang

import (
	"path/filepath"
	"slices"

	"github.com/runink/runink/internal/plan"
)

// Merge adds the diagnostics of other, whose positions are relative to dir.
func (d *Diagnostics) Merge(dir string, other *Diagnostics) {
	if len(other.list) == 0 {
		return
	}
	for name, src := range other.sources {
		d.AddSource(filepath.Join(dir, name), src.text)
	}
	for _, x := range other.list {
		x.Pos = prefixDir(dir, x.Pos)
		x.rawNotes = slices.Clone(x.rawNotes)
		for i, n := range x.rawNotes {
			x.rawNotes[i] = n.in(dir)
		}
		d.list = append(d.list, x)
	}
}

// in returns a copy of the note in which dir precedes each position.
func (n note) in(dir string) note {
	n.args = slices.Clone(n.args)
	for i, a := range n.args {
		if p, ok := a.(plan.Pos); ok {
			n.args[i] = prefixDir(dir, p)
		}
	}
	return n
}

// Remove removes the diagnostics that have a code.
func (d *Diagnostics) Remove(code Code) {
	d.list = slices.DeleteFunc(d.list, func(x Diagnostic) bool { return x.Code == code })
}
