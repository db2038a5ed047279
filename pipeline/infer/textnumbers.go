package infer

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
)

// textNumbers describes the numbers that a workbook or an XML document stores as text with separators, such as 1234,5.
// They are read as in a CSV file. Table.Tidy offers that reading.
type textNumbers struct {
	columns []string
	style   numberStyle
	// conflicts is true if the files have different styles, and isGrouped if some value has a thousands separator.
	conflicts, isGrouped bool
	// hasPoints is true if another column of an XML document has fractions with a point.
	hasPoints bool
}

// addTextNumber records a raw JSON value that was text in its file.
func (c *column) addTextNumber(raw []byte) {
	if c.textStyles.isPossible() {
		c.textStyles.add(text.Respell(strings.TrimSpace(textOf(raw))))
	}
}

// findTextNumbers must follow assignTypes.
func (t *Table) findTextNumbers(cols *columns) {
	if cols.textStyles == nil {
		return
	}
	n := &t.textNumbers
	var best []*column
	bit := uint8(0)
	for style := range cols.textStyles {
		fitting := slices.DeleteFunc(slices.Clone(cols.list), func(c *column) bool {
			return t.findField(c.name).Type != "string" || c.firstString == "" || c.repeatsLabel || c.textStyles.firstGrouped == "" || !c.textStyles.fits(style)
		})
		if len(fitting) > len(best) && slices.ContainsFunc(fitting, func(c *column) bool { return c.textStyles.unambiguous&(1<<style) != 0 }) {
			best, bit, n.style = fitting, 1<<style, cols.textStyles[style]
		}
	}
	for _, c := range best {
		f := plan.Field{Name: c.name, Type: "int64"}
		if c.textStyles.fraction&bit != 0 || c.hasNumber {
			f.Type = "float64"
		}
		t.tidyTypes[c.name] = f
		n.columns, n.isGrouped = append(n.columns, c.name), n.isGrouped || c.textStyles.thousands&bit != 0
	}
	n.hasPoints = t.ReadOptions.SourceFormat == "xml" && slices.ContainsFunc(t.Fields, func(f plan.Field) bool {
		return !slices.Contains(n.columns, f.Name) && cmp.Or(t.tidyTypes[f.Name].Type, f.Type) == "float64"
	})
}

func (n *textNumbers) merge(o *textNumbers) {
	n.conflicts = n.conflicts || len(n.columns) > 0 && len(o.columns) > 0 && n.style != o.style
	n.style, n.columns = cmp.Or(n.style, o.style), union(n.columns, o.columns)
	n.isGrouped, n.hasPoints = n.isGrouped || o.isGrouped, n.hasPoints || o.hasPoints
}

// options returns the values of decimal= and thousands=. They apply to all numeric columns, so ok is false if a point
// would have two meanings.
func (n *textNumbers) options() (decimal, thousands string, ok bool) {
	decimal, thousands = n.style.options()
	if thousands == "." && n.hasPoints && !n.style.specified {
		return decimal, "", !n.conflicts && !n.isGrouped
	}
	return decimal, thousands, !n.conflicts
}
