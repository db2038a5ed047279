package infer

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
)

// KeepReleasedShapes is the counterpart of AdoptShapes for language 0.4. It limits the SampledShapes to those that release
// 0.4 knew, and to those that correct a wrong result. isFrozen omits the corrections, because the state of a stream depends
// on the types in its queries.
func (t *Table) KeepReleasedShapes(isFrozen bool) {
	if isFrozen {
		clear(t.fileShapes)
	}
	for i := range t.Fields {
		f := &t.Fields[i]
		if released, ok := t.releasedTypes[f.Shape().String()]; ok {
			f.Type, f.Stored = released.Type, released.Stored
			delete(t.fileShapes, f.Name)
		}
		if t.fileShapes[f.Name].Type == "json" && f.Type == "string" {
			delete(t.fileShapes, f.Name)
		}
		switch s := t.notations[f.Name]; {
		case s == nil:
		case isNested(f) && f.Type != "json": // The elements stay text, even if they look like timestamps.
			s.part = part{}
		case isFrozen:
		case f.Type == "time":
			s.part.widenInexact()
		case f.Type == "json" && s.part.hasUnknown():
			later := s.part.onlyUnknown()
			s.deferred = slices.DeleteFunc(s.deferred, func(raw []byte) bool { return !mayHaveList(raw) })
			s.examineDeferred(later)
			s.part.takeLists(later)
		}
	}
}

func mayHaveList(raw []byte) bool { return bytes.IndexByte(raw, '[') >= 0 }

func hasList(s plan.Shape) bool { return s.Type == plan.List || slices.ContainsFunc(s.Of, hasList) }

// isUnknown reports whether all values were null or empty.
func (p *part) isUnknown() bool {
	return p.children == nil && !p.hasInfinity && (p.typ == "" || p.typ == plan.List || p.typ == plan.Struct)
}

func (p *part) hasUnknown() bool {
	return p.isUnknown() || slices.ContainsFunc(p.children, (*part).hasUnknown)
}

// onlyUnknown returns a copy of p in which the known parts are JSON, which add skips.
func (p *part) onlyUnknown() *part {
	if !p.hasUnknown() {
		return &part{name: p.name, typ: "json"}
	}
	out := &part{name: p.name, typ: p.typ}
	for _, c := range p.children {
		out.children = append(out.children, c.onlyUnknown())
	}
	return out
}

// takeLists fills the unknown parts in which later has found a list. As JSON, it would count from 0.
func (p *part) takeLists(later *part) {
	if !p.isUnknown() {
		for i, c := range p.children {
			c.takeLists(later.child(c.name, i))
		}
		return
	}
	found := later.shape()
	if p.typ == "" && hasList(found) || slices.ContainsFunc(found.Of, hasList) {
		*p = *later
	}
}

// OfferShapes is like Tidy, for the JSON columns of typed copies, which had no shape in release 0.4. Only lists gave wrong
// results there, so a value without them stays JSON, unless the pipeline does not compile that way.
func (t *Table) OfferShapes(accept func(Alternative) bool) {
	for _, f := range t.Fields {
		shape, ok := t.shapeOf(&f)
		if !ok || !t.hasSchema || f.Type != "json" || f.Stored != "" {
			continue
		}
		a := Alternative{Kind: Untidy, Field: f, OfSubscripts: true}
		if hasList(shape) {
			a.Correction = fmt.Sprintf(`the lists in column %q count from 1, but from 0 in release 0.4`, f.Name)
		}
		if !accept(a) {
			delete(t.fileShapes, f.Name)
		}
	}
}

// IsGuessedJSON reports whether a column of a CSV file holds JSON, in which AdoptShapes would look for lists.
func (t *Table) IsGuessedJSON(f *plan.Field) bool {
	s := t.notations[f.Name]
	return f.Type == "json" && s != nil && s.nested == 0 && !t.declared[f.Name] && t.ReadOptions.Types[f.Name] == ""
}
