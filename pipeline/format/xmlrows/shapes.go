package xmlrows

import (
	"cmp"
	"encoding/xml"
	"maps"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/plan"
)

// maxObserved bounds the paths that are observed: some documents have values as names.
const maxObserved = 10_000

// observed is what the elements at one path have been like in all rows so far.
type observed struct {
	name      xml.Name
	attribute bool
	repeats   bool
	isObject  bool
	isMixed   bool
	lastVisit int // of the parent in which it was last seen
	parts     []*observed
	index     map[partKey]*observed
}

type partKey struct {
	name      xml.Name
	attribute bool
}

// observer collects the shapes of rows.
type observer struct {
	root  observed
	paths int
	// visits counts the elements that were added. Those around the rows are added again with each row.
	visits int
}

func (o *observer) add(row *element) { o.addTo(&o.root, row) }

func (o *observer) addTo(at *observed, e *element) {
	at.isObject, at.isMixed = at.isObject || !e.isValue(), at.isMixed || e.isMixed()
	o.visits++
	visit := o.visits
	for i, part := range slices.Concat(e.attributes, e.children) {
		key := partKey{xml.Name{Space: part.space, Local: part.name}, i < len(e.attributes)}
		below := at.index[key]
		if below == nil {
			if o.paths++; o.paths > maxObserved {
				continue
			}
			if at.index == nil {
				at.index = map[partKey]*observed{}
			}
			below = &observed{name: key.name, attribute: key.attribute}
			at.index[key], at.parts = below, append(at.parts, below)
		}
		below.repeats, below.lastVisit = below.repeats || below.lastVisit == visit, visit
		o.addTo(below, part)
	}
}

// shapes returns those of the rows so far. prefixes has the prefix of each namespace.
func (o *observer) shapes(prefixes map[string]string) *plan.XMLShapes {
	s := &plan.XMLShapes{}
	o.root.collect(s, "", prefixes)
	return s
}

func (at *observed) collect(s *plan.XMLShapes, path string, prefixes map[string]string) {
	if at.isMixed {
		s.Mixed = append(s.Mixed, path)
	}
	for i, part := range at.parts {
		name := part.name.Local
		if owner := at.ownerOfName(part, prefixes); owner != part {
			name = cmp.Or(prefixes[part.name.Space], "ns"+strconv.Itoa(i+1)) + ":" + name
			if s.Names == nil {
				s.Names = map[string]string{}
			}
			s.Names[nameKey(path, part.name.Local, part.name.Space)] = name
		}
		below := pathOf(path, name)
		if part.repeats {
			s.Lists = append(s.Lists, below)
		}
		if part.isObject {
			s.Objects = append(s.Objects, below)
		}
		part.collect(s, below, prefixes)
	}
}

// ownerOfName returns which of the parts with the same name goes without a prefix: the one that has none in the document,
// or else the first.
func (at *observed) ownerOfName(part *observed, prefixes map[string]string) (owner *observed) {
	for _, other := range at.parts {
		if other.name.Local == part.name.Local && other.attribute == part.attribute && (owner == nil || prefixes[owner.name.Space] != "" && prefixes[other.name.Space] == "") {
			owner = other
		}
	}
	return owner
}

func pathOf(parent, name string) string {
	if parent == "" {
		return name
	}
	return parent + "/" + name
}

// nameKey is a key of plan.XMLShapes.Names.
func nameKey(parent, name, space string) string { return pathOf(parent, name) + " " + space }

// Unite returns the shapes that hold for the rows of two documents, or nil if there are none. Either may be nil.
func Unite(a, b *plan.XMLShapes) *plan.XMLShapes {
	a, b = cmp.Or(a, &plan.XMLShapes{}), cmp.Or(b, &plan.XMLShapes{})
	union := func(x, y []string) []string { return slices.Compact(slices.Sorted(slices.Values(slices.Concat(x, y)))) }
	s := &plan.XMLShapes{Lists: union(a.Lists, b.Lists), Objects: union(a.Objects, b.Objects), Mixed: union(a.Mixed, b.Mixed)}
	s.SingleValues, s.PlainValues = union(a.SingleValues, b.SingleValues), union(a.PlainValues, b.PlainValues)
	if len(a.Names)+len(b.Names) > 0 {
		s.Names = map[string]string{}
		maps.Copy(s.Names, b.Names)
		maps.Copy(s.Names, a.Names)
	}
	if len(s.Lists)+len(s.Objects)+len(s.Mixed)+len(s.Names) == 0 {
		return nil
	}
	return s
}
