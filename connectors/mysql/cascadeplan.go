package mysql

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// planCascades prepares a definition so that the row store can apply its cascades. If that is impossible, it returns
// the reason, and leaves d without links.
func (s *server) planCascades(ctx context.Context, d *definition) (obstacle string, err error) {
	children, acyclic := d.childrenInOrder(d.Name, nil, nil)
	if !acyclic {
		return "the foreign keys form a cycle", nil
	}
	var ancestors []definition
	for _, name := range children {
		child := *d
		if name != d.Name {
			child, err = s.inspect(ctx, name, []string{})
		}
		if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent {
			return "table " + name.String() + " cannot be followed: " + e.Error(), nil
		} else if err != nil {
			return "", err
		}
		if obstacle := d.describeCascadesInto(&child); obstacle != "" {
			return obstacle, nil
		}
		if name != d.Name && slices.ContainsFunc(d.Cascades, func(c cascade) bool { return c.Child == name && c.OnDelete && !c.NullsOnDelete }) {
			child.Cascades, child.Hidden = nil, true
			ancestors = append(ancestors, child)
		}
	}
	d.Ancestors = ancestors
	for _, part := range d.parts() {
		if part.Links, err = d.linksOf(part.Name); err != nil {
			return "", err
		}
	}
	return "", nil
}

// childrenInOrder appends a table and its ancestors, as far as cascades change them. Parents come first. Only a
// table's references to itself do not count as a cycle.
func (d *definition) childrenInOrder(name tableName, path, sorted []tableName) (_ []tableName, acyclic bool) {
	if slices.Contains(path, name) {
		return nil, false
	}
	if slices.Contains(sorted, name) || !slices.ContainsFunc(d.Cascades, func(c cascade) bool { return c.Child == name }) {
		return sorted, true
	}
	for _, c := range d.Cascades {
		if c.Child == name && c.Parent != name {
			if sorted, acyclic = d.childrenInOrder(c.Parent, append(path, name), sorted); !acyclic {
				return nil, false
			}
		}
	}
	return append(sorted, name), true
}

// describeCascadesInto completes the cascades that change one table.
func (d *definition) describeCascadesInto(child *definition) (obstacle string) {
	if child.Key == nil {
		return "table " + child.Name.String() + " has no primary key"
	}
	for i := range d.Cascades {
		c := &d.Cascades[i]
		if c.Child != child.Name {
			continue
		}
		for j, f := range c.Fields {
			c.Fields[j] = child.byName[strings.ToLower(f.Name)]
			if c.Fields[j].Equality == "" {
				return "only the server can compare the values of column " + f.Name
			}
		}
		c.Patches = !child.hasGenerated && !sharesField(c.Fields, child.Key) && !d.overlapsAnother(i)
		if c.NullsOnDelete && !c.Patches {
			return "SET NULL may affect other keys or generated columns of table " + child.Name.String()
		}
	}
	return ""
}

// overlapsAnother reports whether the columns that cascade n changes belong to another cascade too.
func (d *definition) overlapsAnother(n int) bool {
	c := &d.Cascades[n]
	for i, o := range d.Cascades {
		if i != n && o.Child == c.Child && sharesField(o.Fields, c.Fields) || o.Parent == c.Child && sharesField(o.parentFields(), c.Fields) {
			return true
		}
	}
	return false
}

func (d *definition) linksOf(name tableName) (links []link, err error) {
	for i, c := range d.Cascades {
		if c.Child == name {
			links = append(links, link{Cascade: i, Fields: c.Fields})
		}
		if c.Parent != name || !c.OnDelete {
			continue
		}
		patch := []byte("null")
		if c.NullsOnDelete {
			if patch, _, err = d.patch(i, nil); err != nil {
				return nil, err
			}
		}
		links = append(links, link{Cascade: i, Fields: c.parentFields(), OnDelete: string(patch)})
	}
	return links, nil
}
