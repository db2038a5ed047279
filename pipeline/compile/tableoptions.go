package compile

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/xlsx"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator/cast"
)

// TableOption is a @source key that sets a field of plan.TableOptions. The commands that inspect files have a flag
// for each option.
type TableOption struct {
	Key   string
	Usage string // help text for the flag
	Hint  string // hint on how to write a value
	// Formats lists the formats that support the option. Nil means all formats.
	Formats []string
	// Set applies the value, or the elements of a list, and reports whether they are valid.
	Set func(o *plan.TableOptions, values []string) bool
	// Text returns the value in .dsl syntax, or "" if the option is not set.
	Text func(o *plan.TableOptions) string
}

// maxHeaderRows and maxFooterRows limit the number of rows that a reader must buffer.
const (
	maxHeaderRows = 10
	maxFooterRows = 10_000
)

var tabularFormats = []string{"csv", "fixed", "xlsx"}

// TableOptions lists all table options.
var TableOptions = []TableOption{
	{
		"header_row", "row or line number of the column names; use 1,2 for a two-row header", "write a row number starting at 1, such as header_row=3, or consecutive row numbers, such as header_row=[1, 2]",
		tabularFormats, setHeaderRows, func(o *plan.TableOptions) string {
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
		"range", "cell range of the table including its header, such as B3:F20 or B3:; for a text file, a line range such as 3:20", `write range="B3:F20", or an open range such as "B3:F" or "B3:"; for a text file, use line numbers only: "3:20" or "3:"`,
		tabularFormats, func(o *plan.TableOptions, values []string) (ok bool) {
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
		"skip_footer", "number of rows to skip at the end, not counting blank rows", fmt.Sprintf("write a number of rows from 0 to %d, such as skip_footer=1", maxFooterRows),
		tabularFormats, func(o *plan.TableOptions, values []string) bool {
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
		"types", "column types, such as zip=string,price=decimal(2)", `write types=["zip=string", "price=decimal(2)", "day=time 02/01/2006"], using interval or a type name of the cast step`,
		nil, setTypes, func(o *plan.TableOptions) string {
			var pairs []string
			for name, typ := range mapsx.Sorted(o.Types) {
				pairs = append(pairs, name+"="+typ)
			}
			return quotedList(pairs)
		},
	},
	{
		"merged", "how to read merged workbook cells: fill repeats the value in every cell, blank keeps it only in the first", "write merged=fill or merged=blank",
		[]string{"xlsx"},
		func(o *plan.TableOptions, values []string) bool {
			o.Merged = strings.Join(values, ",")
			return o.Merged == plan.MergedFill || o.Merged == plan.MergedBlank
		}, func(o *plan.TableOptions) string { return o.Merged },
	},
	{
		"width_unit", "unit of the column widths: bytes or characters", "write width_unit=bytes or width_unit=characters",
		[]string{"fixed"},
		func(o *plan.TableOptions, values []string) bool {
			o.WidthUnit = strings.Join(values, ",")
			return o.WidthUnit == plan.WidthBytes || o.WidthUnit == plan.WidthCharacters
		}, func(o *plan.TableOptions) string { return o.WidthUnit },
	},
	{
		"lists", "XML elements to read as lists even if they occur only once", `write element names, or paths relative to the row: lists=[item, "shipment/parcel"]`,
		[]string{"xml"},
		func(o *plan.TableOptions, values []string) bool {
			o.XML = cmp.Or(o.XML, &plan.XMLShapes{Infer: true})
			o.XML.Lists = values
			return len(values) > 0 && !slices.Contains(values, "")
		}, func(o *plan.TableOptions) string {
			if o.XML == nil {
				return ""
			}
			return quotedList(o.XML.Lists)
		},
	},
	{
		"as_written", "XML elements that keep the shape that they have in each row", `write paths relative to the row: as_written=[author, "shipment/parcel"]`,
		[]string{"xml"},
		func(o *plan.TableOptions, values []string) bool {
			o.XML = cmp.Or(o.XML, &plan.XMLShapes{Infer: true})
			o.XML.SingleValues, o.XML.PlainValues = values, slices.Clone(values)
			return len(values) > 0 && !slices.Contains(values, "")
		}, func(o *plan.TableOptions) string {
			if o.XML == nil {
				return ""
			}
			return quotedList(o.XML.SingleValues)
		},
	},
	{
		"parents", "if true, add the attributes and values of the enclosing elements to each XML row", "write parents=true or parents=false",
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
		name, typ, ok := strings.CutLast(value, "=")
		if !ok {
			return false
		}
		name, typ = strings.TrimSpace(name), strings.TrimSpace(typ)
		layout, isTime := strings.CutPrefix(typ, "time ")
		if known := cast.IsColumnType(typ) || typ == infer.Typed || typ == plan.Interval || isTime && text.CheckLayout(layout) == nil; !known || name == "" || o.Types[name] != "" {
			return false
		}
		o.Types[name] = typ
	}
	return len(values) > 0
}

// CheckTableOptions checks whether a source's options conflict with each other or with its format. It returns the
// reason and a hint, or two empty strings if there is no conflict.
func CheckTableOptions(r *plan.ReadOptions, formatName string) (reason, hint string) {
	switch {
	case r.NoHeader && r.HeaderRows[0] > 0:
		return "header=false and header_row= are mutually exclusive", `to skip leading lines in a file without a header, write range="3:"`
	case r.Range.Bottom > 0 && r.HeaderRows[1] > r.Range.Bottom:
		return "header_row= is past the end of range=", "both count rows from the top of the sheet or file, starting at 1"
	case formatName != "xlsx" && r.Range.Left+r.Range.Right > 0:
		return "range= can include columns only for a workbook", `use line numbers only, such as range="3:20", and choose columns with a select step`
	case r.WidthUnit != "" && len(r.Widths) == 0:
		return "width_unit= requires widths=", "specify the widths, such as widths=[10, 4, 8]"
	}
	return "", ""
}

// tableOptionOf returns the table option with the given key, or nil if there is none.
func tableOptionOf(key string) *TableOption {
	if i := slices.IndexFunc(TableOptions, func(o TableOption) bool { return o.Key == key }); i >= 0 {
		return &TableOptions[i]
	}
	return nil
}

// appliesTo reports whether a format supports the option. An empty format name means that the source does not read
// files.
func (o *TableOption) appliesTo(formatName string) bool {
	if formatName == "tsv" {
		formatName = "csv"
	}
	return formatName != "" && (o.Formats == nil || slices.Contains(o.Formats, formatName))
}

// isLeftToConnector reports whether the option's key is passed to the block's connector. types= needs no file format,
// but a third-party connector may have its own option of that name.
func (o *TableOption) isLeftToConnector(b *graph.Block) bool {
	scheme := plan.Scheme(b.URI)
	if o.Key == "types" && b.Kind == plan.KindSource && (scheme == "https" || slices.Contains(connect.Schemes, scheme)) {
		return false
	}
	return !o.appliesTo(namedFormat(b))
}

// parseTableOptions parses the table options of a source.
func (s *scenario) parseTableOptions(b *graph.Block, r *plan.ReadOptions) {
	for i := range b.AST.Head.Args {
		a := &b.AST.Head.Args[i]
		switch o := tableOptionOf(a.Key); {
		case o == nil || b.Format == "" || b.Connector != nil && o.isLeftToConnector(b):
		case !o.appliesTo(b.Format):
			s.Diags.AddAtKey(lang.CodeKey, a, "%s= applies only to the formats %s, but %q has format %s", a.Key, strings.Join(o.Formats, ", "), b.URI, b.Format).WithHint("remove it")
		case a.Key == "types" && b.IsTable:
			s.Diags.AddAtKey(lang.CodeKey, a, "types= is not supported for %s://", plan.Scheme(b.URI)).WithHint("use a cast step")
		case !o.Set(&r.TableOptions, a.Value.Strings()):
			s.Diags.AddAt(lang.CodeValue, a.Value, "invalid value for %s=", a.Key).WithHint("%s", o.Hint)
			b.BadOptions = true
		case a.Key == "types" && len(b.AST.Mod("contract")) > 0:
			s.Diags.AddAtKey(lang.CodeKey, a, "types= is not allowed on a source with a contract").WithHint("remove it; the contract already defines the types")
		}
	}
	reason, hint := CheckTableOptions(r, b.Format)
	if b.IsStreaming() && (r.Crops() && b.Format != "xlsx" || r.HasMemberPattern()) {
		reason, hint = "header_row=, range=, skip_footer= and patterns in member= are not supported with follow=true", "remove either that key or follow=true"
	}
	if reason != "" {
		s.Diags.AddAt(lang.CodeValue, b, "source %q: %s", b.Name, reason).WithHint("%s", hint)
	}
}

// namedFormat returns the format that a block's arguments or URI specify, or "" if they specify none.
func namedFormat(b *graph.Block) string {
	if a := b.AST.Head.Arg("format"); a != nil {
		return a.Value.Text
	}
	if a := b.AST.Head.Arg("member"); a != nil && readsZip(b) {
		return infer.FormatOf(a.Value.Text)
	}
	return infer.FormatOf(b.URI)
}
