package xmlrows

import (
	"cmp"
	"encoding/xml"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// maxObserved limits the number of tracked paths, because some documents use data values as element names.
const maxObserved = 10_000

// pathShape summarises the elements seen at one path in all rows so far.
type pathShape struct {
	name      xml.Name
	attribute bool
	repeats   bool
	isObject  bool
	isMixed   bool
	lastVisit int // visit number of the parent in which the element was last seen
	parts     []*pathShape
	index     map[partKey]*pathShape
}

type partKey struct {
	name      xml.Name
	attribute bool
}

// observer collects the shapes of rows.
type observer struct {
	root  pathShape
	paths int
	// visits counts the elements that were added. Ancestors are added again with each row.
	visits int
}

func (o *observer) add(row *element) { o.addTo(&o.root, row) }

func (o *observer) addTo(shape *pathShape, e *element) {
	shape.isObject, shape.isMixed = shape.isObject || !e.isValue(), shape.isMixed || e.isMixed()
	o.visits++
	visit := o.visits
	for i, part := range slices.Concat(e.attributes, e.children) {
		key := partKey{xml.Name{Space: part.namespace, Local: part.name}, i < len(e.attributes)}
		child := shape.index[key]
		if child == nil {
			if o.paths++; o.paths > maxObserved {
				continue
			}
			mapsx.Init(&shape.index)
			child = &pathShape{name: key.name, attribute: key.attribute}
			shape.index[key], shape.parts = child, append(shape.parts, child)
		}
		child.repeats, child.lastVisit = child.repeats || child.lastVisit == visit, visit
		o.addTo(child, part)
	}
}

// shapes returns the shapes of the rows seen so far. prefixes maps each namespace to its prefix.
func (o *observer) shapes(prefixes map[string]string) *plan.XMLShapes {
	s := &plan.XMLShapes{}
	o.root.collect(s, "", prefixes)
	return s
}

func (p *pathShape) collect(s *plan.XMLShapes, path string, prefixes map[string]string) {
	if p.isMixed {
		s.Mixed = append(s.Mixed, path)
	}
	for i, part := range p.parts {
		name := part.name.Local
		if owner := p.ownerOfName(part, prefixes); owner != part {
			name = cmp.Or(prefixes[part.name.Space], "ns"+strconv.Itoa(i+1)) + ":" + name
			mapsx.Set(&s.Names, nameKey(path, part.name.Local, part.name.Space), name)
		}
		childPath := pathOf(path, name)
		if part.repeats {
			s.Lists = append(s.Lists, childPath)
		}
		if part.isObject {
			s.Objects = append(s.Objects, childPath)
		}
		part.collect(s, childPath, prefixes)
	}
}

// ownerOfName decides which of the parts that share a local name keeps the unprefixed name. It returns the part that
// has no prefix in the document, or the first part if all have prefixes.
func (p *pathShape) ownerOfName(part *pathShape, prefixes map[string]string) (owner *pathShape) {
	for _, sibling := range p.parts {
		if sibling.name.Local == part.name.Local && sibling.attribute == part.attribute && (owner == nil || prefixes[owner.name.Space] != "" && prefixes[sibling.name.Space] == "") {
			owner = sibling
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

// nameKey returns a key for plan.XMLShapes.Names.
func nameKey(parent, name, space string) string { return pathOf(parent, name) + " " + space }

// MergeShapes merges the shapes of two documents. Either argument may be nil. It returns nil if the result is empty.
func MergeShapes(a, b *plan.XMLShapes) *plan.XMLShapes {
	a, b = cmp.Or(a, &plan.XMLShapes{}), cmp.Or(b, &plan.XMLShapes{})
	union := func(x, y []string) []string { return slicesx.Distinct(x, y) }
	s := &plan.XMLShapes{Lists: union(a.Lists, b.Lists), Objects: union(a.Objects, b.Objects), Mixed: union(a.Mixed, b.Mixed)}
	s.SingleValues, s.PlainValues = union(a.SingleValues, b.SingleValues), union(a.PlainValues, b.PlainValues)
	if len(a.Names)+len(b.Names) > 0 {
		s.Names = map[string]string{}
		maps.Copy(s.Names, b.Names)
		maps.Copy(s.Names, a.Names)
		maps.DeleteFunc(s.Names, func(key, _ string) bool {
			path, _, _ := strings.Cut(key, " ")
			name := strings.LastIndexByte(path, '/') + 1
			return slices.Contains(s.SingleValues, path[:name]+anyPrefix+path[name:])
		})
	}
	if len(s.Lists)+len(s.Objects)+len(s.Mixed)+len(s.Names)+len(s.SingleValues) == 0 {
		return nil
	}
	return s
}
