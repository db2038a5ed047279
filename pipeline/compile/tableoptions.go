package compile

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/text"
	"github.com/runink/runink/pipeline/format/xlsx"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator/cast"
)

// TableOption is a key of @source that sets plan.TableOptions. The commands that look at a file have a flag for each.
type TableOption struct {
	Key   string
	Usage string // what the flag is for
	Hint  string // how a value is written
	// Formats are those that have the option; nil: all.
	Formats []string
	// Set takes the value, or the elements of a list, and reports whether they are valid.
	Set func(o *plan.TableOptions, values []string) bool
	// Text returns the value as a pipeline has it, "" where it is not set.
	Text func(o *plan.TableOptions) string
}

// maxHeaderRows and maxFooterRows bound what a reader holds back.
const (
	maxHeaderRows = 10
	maxFooterRows = 10_000
)

var tabular = []string{"csv", "fixed", "xlsx"}

// TableOptions are all of them.
var TableOptions = []TableOption{
	{
		"header_row", "number of the row or line with the column names; 1,2 for a header of two rows", "write the number of the row from 1, header_row=3, or those of several rows that follow each other, header_row=[1, 2]",
		tabular, setHeaderRows, func(o *plan.TableOptions) string {
			var rows []string
			for n := max(o.HeaderRows[0], 1); n <= o.HeaderRows[1]; n++ {
				rows = append(rows, strconv.Itoa(n))
			}
			if len(rows) > 1 {
				return "[" + strings.Join(rows, ", ") + "]"
			}
			return strings.Join(rows, "")
		},
	},
	{
		"range", "cells of the table with its header, such as B3:F20 or B3:; in a text file lines, such as 3:20", `write range="B3:F20", or with an open end "B3:F" or "B3:"; in a text file, name lines only: "3:20" or "3:"`,
		tabular, func(o *plan.TableOptions, values []string) (ok bool) {
			o.Range, ok = xlsx.ParseRange(strings.Join(values, ","))
			return ok
		}, func(o *plan.TableOptions) string {
			if o.Range == (plan.Range{}) {
				return ""
			}
			return strconv.Quote(xlsx.FormatRange(o.Range))
		},
	},
	{
		"skip_footer", "rows to leave out at the end, not counting blank ones", fmt.Sprintf("write a number of rows from 0 to %d, such as skip_footer=1", maxFooterRows),
		tabular, func(o *plan.TableOptions, values []string) bool {
			n, err := strconv.Atoi(strings.Join(values, ","))
			o.SkipFooter = &n
			return err == nil && n >= 0 && n <= maxFooterRows
		}, func(o *plan.TableOptions) string {
			if o.SkipFooter == nil {
				return ""
			}
			return strconv.Itoa(*o.SkipFooter)
		},
	},
	{
		"types", "types of columns, such as zip=string,price=decimal(2)", `write types=["zip=string", "price=decimal(2)", "day=time 02/01/2006"], with the types of the step cast`,
		nil, setTypes, func(o *plan.TableOptions) string {
			var pairs []string
			for _, name := range slices.Sorted(maps.Keys(o.Types)) {
				pairs = append(pairs, name+"="+o.Types[name])
			}
			return quotedList(pairs)
		},
	},
	{
		"merged", "fill or blank: whether all merged cells of a workbook have their value, or only the first", "write merged=fill or merged=blank",
		[]string{"xlsx"},
		func(o *plan.TableOptions, values []string) bool {
			o.Merged = strings.Join(values, ",")
			return o.Merged == plan.MergedFill || o.Merged == plan.MergedBlank
		}, func(o *plan.TableOptions) string { return o.Merged },
	},
	{
		"width_unit", "bytes or characters: what the widths count", "write width_unit=bytes or width_unit=characters",
		[]string{"fixed"},
		func(o *plan.TableOptions, values []string) bool {
			o.WidthUnit = strings.Join(values, ",")
			return o.WidthUnit == plan.WidthBytes || o.WidthUnit == plan.WidthCharacters
		}, func(o *plan.TableOptions) string { return o.WidthUnit },
	},
	{
		"lists", "XML elements that are a list even where there is only one", `write their names or their paths from the row down: lists=[item, "shipment/parcel"]`,
		[]string{"xml"},
		func(o *plan.TableOptions, values []string) bool {
			o.XML = &plan.XMLShapes{Learn: true, Lists: values}
			return len(values) > 0 && !slices.Contains(values, "")
		}, func(o *plan.TableOptions) string {
			if o.XML == nil {
				return ""
			}
			return quotedList(o.XML.Lists)
		},
	},
	{
		"parents", "true: each XML row also has the attributes and values of the elements around it", "write parents=true or parents=false",
		[]string{"xml"},
		func(o *plan.TableOptions, values []string) bool {
			var err error
			o.Parents, err = strconv.ParseBool(strings.Join(values, ","))
			return err == nil
		}, func(o *plan.TableOptions) string { return map[bool]string{true: "true"}[o.Parents] },
	},
}

func quotedList(texts []string) string {
	if len(texts) == 0 {
		return ""
	}
	return "[" + format.Quote(texts) + "]"
}

func setHeaderRows(o *plan.TableOptions, values []string) bool {
	for i, value := range values {
		n, err := strconv.Atoi(value)
		if err != nil || n < 1 || i > 0 && n != o.HeaderRows[1]+1 {
			return false
		}
		o.HeaderRows = [2]int{n - i, n}
	}
	return len(values) > 0 && len(values) <= maxHeaderRows
}

func setTypes(o *plan.TableOptions, values []string) bool {
	o.Types = map[string]string{}
	for _, value := range values {
		at := strings.LastIndexByte(value, '=')
		if at < 0 {
			return false
		}
		name, typ := strings.TrimSpace(value[:at]), strings.TrimSpace(value[at+1:])
		layout, isTime := strings.CutPrefix(typ, "time ")
		if known := cast.IsColumnType(typ) || typ == infer.Typed || isTime && text.CheckLayout(layout) == nil; !known || name == "" || o.Types[name] != "" {
			return false
		}
		o.Types[name] = typ
	}
	return len(values) > 0
}

// CheckTableOptions returns why the options of a source contradict each other or its format, and what to do. Both are empty
// if they do not.
func CheckTableOptions(r *plan.Reading, formatName string) (why, hint string) {
	switch {
	case r.NoHeader && r.HeaderRows[0] > 0:
		return "header=false and header_row= exclude each other", `to skip lines above records without a header, write range="3:"`
	case r.Range.Bottom > 0 && r.HeaderRows[1] > r.Range.Bottom:
		return "header_row= is below the end of range=", "both count the rows of the whole sheet or file, from 1"
	case formatName != "xlsx" && r.Range.Left+r.Range.Right > 0:
		return "range= names columns, which only a workbook has", `name lines only, such as range="3:20", and choose columns with the step select`
	case r.WidthUnit != "" && len(r.Widths) == 0:
		return "width_unit= needs widths=", "name the widths, such as widths=[10, 4, 8]"
	}
	return "", ""
}

// tableOptionOf returns nil for another key.
func tableOptionOf(key string) *TableOption {
	if i := slices.IndexFunc(TableOptions, func(o TableOption) bool { return o.Key == key }); i >= 0 {
		return &TableOptions[i]
	}
	return nil
}

// fits reports whether the files of a format have the option. Without a format, a source has no files.
func (o *TableOption) fits(formatName string) bool {
	if formatName == "tsv" {
		formatName = "csv"
	}
	return formatName != "" && (o.Formats == nil || slices.Contains(o.Formats, formatName))
}

// tableOptions reads those of a source. One that does not fit the format of a connector's source is the connector's own key.
func (s *scenario) tableOptions(b *block, r *plan.Reading) {
	for i := range b.ast.Head.Args {
		a := &b.ast.Head.Args[i]
		switch o := tableOptionOf(a.Key); {
		case o == nil || b.Format == "" || b.Outside != nil && !o.fits(namedFormat(b)):
		case !o.fits(b.Format):
			s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "%s= belongs to the formats %s, and %q is of format %s", a.Key, strings.Join(o.Formats, ", "), b.URI, b.Format).WithHint("remove it")
		case !o.Set(&r.TableOptions, a.Value.Strings()):
			s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "the value of %s= is not valid", a.Key).WithHint("%s", o.Hint)
			b.badOptions = true
		case a.Key == "types" && len(b.ast.Mod("contract")) > 0:
			s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "types= belongs to a source without a contract").WithHint("remove it: the contract has the types")
		}
	}
	why, hint := CheckTableOptions(r, b.Format)
	if b.Endless() && (r.Crops() && b.Format != "xlsx" || r.SeveralMembers()) {
		why, hint = "a followed source has no header_row=, range=, skip_footer= or pattern in member=", "remove the key, or follow=true"
	}
	if why != "" {
		s.diags.Add(lang.CodeValue, b.Pos, b.ast.Head.Width(), "source %q: %s", b.Name, why).WithHint("%s", hint)
	}
}

// namedFormat returns the format that the keys or the URI of a block name, "" if they name none.
func namedFormat(b *block) string {
	if a := b.ast.Head.Arg("format"); a != nil {
		return a.Value.Text
	}
	if a := b.ast.Head.Arg("member"); a != nil && namesArchive(b) {
		return infer.FormatOf(a.Value.Text)
	}
	return infer.FormatOf(b.URI)
}
