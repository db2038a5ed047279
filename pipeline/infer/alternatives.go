package infer

import (
	"bytes"
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/format"
)

// Alternative is a second interpretation of a column whose values are ambiguous. The values alone do not show which
// interpretation is right, so the compiler chooses based on how the pipeline uses the column.
type Alternative struct {
	Kind AlternativeKind
	// Field is the definition that the column has under this interpretation. It is empty for SimpleHeader.
	Field plan.Field
	// Path is the path of the XML element, for SingleValue and PlainValue. It starts with Field.Name. For these two
	// kinds, Field only names the column and does not replace it.
	Path string
	// Example is a value that shows the ambiguity.
	Example string
	// Likely is true if the values favour the alternative.
	Likely bool
	// Conflicts is true if the default interpretation would sort the sampled values incorrectly.
	Conflicts bool
	// Uneven is true if the numbers have fractions of different lengths or an exponent. Amounts that are written in
	// a fixed format have neither.
	Uneven bool
}

// AlternativeKind identifies the two interpretations.
type AlternativeKind uint8

// Values of AlternativeKind. Each comment gives the default interpretation and then the alternative.
const (
	Identifier    AlternativeKind = iota + 1 // default: floats; alternative: text, as for 1.10 and 32E0134
	PaddedNumber                             // default: text; alternative: integers, as for the directory month=09
	ClockDuration                            // default: text; alternative: durations, as for 108:00:00
	DurationText                             // default: durations from a workbook; alternative: text
	DecimalText                              // default: decimals of more than 18 digits; alternative: text
	NoValues                                 // default: text, because the column has no values; alternative: integers
	TypedMembers                             // default: a struct with text members; alternative: members with the file's types
	AlwaysList                               // default: JSON that is a list in some rows; alternative: a list in all rows
	ListAsJSON                               // default: a list, in a file with a schema; alternative: JSON
	SingleValue                              // default: an XML element is a list in all rows; alternative: only where it repeats
	PlainValue                               // default: an XML element is an object in all rows; alternative: only where it has members
	ShortClock                               // default: text such as 9:05, which may be hours or minutes; no alternative type
	SimpleHeader                             // default: the detected header; alternative: the header with plan.TableOptions.SimpleHeader
	SpanText                                 // default: text such as 9h0m0s or P0M9DT0S; alternative: durations or intervals
	MissingWord                              // default: a word such as NaN is null; alternative: the column keeps the word

	// Table.Tidy offers the remaining kinds. The tidy reading is their default.
	Untidy  // literal: text; tidy: the type of the values apart from blanks and repeated headers
	RowText // literal: XML rows with only text have their own column; tidy: the text of all rows is in one column
)

// maxFractions is the maximum number of distinct fractional numbers that are remembered per column.
const maxFractions = 2048

// notation collects statistics on how a column's values are written, as evidence for its type.
type notation struct {
	fractions       map[string]bool // short numbers with a decimal point, exactly as written
	fractionLengths uint32          // bit n is set if some number has n fractional digits
	padded          string          // an example with several fractional digits and a trailing zero, such as 1.10
	exponent        string          // an example such as 32E0134, with no decimal point and an unsigned exponent

	values, digits, clocks int // counts of all values, of digit-only values, and of values like 26:30:00
	unevenClock            string
	spans                  format.SpanTexts
	times                  infiniteTimes
	widths                 uint32 // bit n is set if some digit-only value has length n
	shortClocks            int    // count of values like 9:05
	unevenShortClock       string
	dates                  int    // count of values that start with a date
	unevenDate             string // an example that lacks a leading zero
	lists, nonLists        bool   // whether the JSON values include lists, and whether they include non-lists
	nullElements           bool
	blanks                 []string        // the distinct JSON strings of only spaces
	listPaths              map[string]bool // see Table.ListPaths; true if some element is a string
	nested                 int             // count of lists and objects so far
	part                   part            // see Table.SampledShapes
	deferred               [][]byte        // the lists and objects that part lacks, because examining them is slow and often needless
}

var clockPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^-?[0-9]+:[0-5][0-9]:[0-5][0-9](\.[0-9]+)?$`) })

// add records the text of one value.
func (s *notation) add(b []byte) {
	if len(b) == 0 {
		return
	}
	s.values++
	s.part.addText(b)
	if s.dates == s.values-1 {
		s.addDate(b)
	}
	s.spans.Add(b)
	s.times.add(b)
	leadingDigits := 0
	for leadingDigits < len(b) && b[leadingDigits]-'0' <= 9 {
		leadingDigits++
	}
	switch {
	case leadingDigits == len(b):
		s.digits, s.widths = s.digits+1, s.widths|1<<min(len(b), 31)
	case s.shortClocks == s.values-1 && b[leadingDigits] == ':' && leadingDigits > 0 && len(b) == leadingDigits+3:
		s.shortClocks++
		if leadingDigits != 2 {
			s.unevenShortClock = string(b)
		}
	case b[leadingDigits] == '.' && len(b)-leadingDigits < 32:
		s.addFraction(b, len(b)-leadingDigits-1)
	case b[leadingDigits]|0x20 == 'e' && leadingDigits > 0 && leadingDigits+1 < len(b) && b[leadingDigits+1]-'0' <= 9 && !isExponentOfCode(s.exponent):
		s.exponent = string(b)
	case s.clocks == s.values-1 && clockPattern().Match(b):
		s.clocks++
		if b[2] != ':' || b[0] == '-' {
			s.unevenClock = string(b)
		}
	}
}

func (s *notation) addFraction(b []byte, digits int) {
	s.fractionLengths |= 1 << digits
	if digits > 1 && b[len(b)-1] == '0' && s.padded == "" {
		s.padded = string(b)
	}
	if digits <= 3 && len(s.fractions) < maxFractions && !s.fractions[string(b)] {
		if s.fractions == nil {
			s.fractions = map[string]bool{}
		}
		s.fractions[string(b)] = true
	}
}

// addJSON records one raw JSON value. How a number is written is recorded only if numbersWereText is set, which
// means that the JSON was converted from a format in which all values are text.
func (s *notation) addJSON(raw []byte, numbersWereText bool) {
	s.lists, s.nonLists = s.lists || raw[0] == '[', s.nonLists || raw[0] != '['
	if raw[0] == '[' && !s.nullElements && bytes.Contains(raw, []byte("null")) {
		rawjson.Elements(raw, func(element []byte) bool {
			s.nullElements = string(element) == "null"
			return !s.nullElements
		})
	}
	if raw[0] == '[' || raw[0] == '{' {
		if s.nested++; s.nested <= maxNested {
			s.addListPaths(raw, "")
		}
		if s.nested <= maxNested || s.nested%memberStride == 0 {
			s.part.add(raw, 0)
		} else {
			s.deferred = append(s.deferred, bytes.Clone(raw))
		}
	}
	if raw[0] == '"' {
		if text := raw[1 : len(raw)-1]; !slices.Contains(nullMarkers, string(text)) {
			s.add(text)
		}
	} else if numbersWereText {
		s.add(raw)
	} else {
		s.values++
	}
}

// maxNested limits both the number of values per column that are searched for nested lists and the number of paths
// that are kept.
const maxNested = 1000

func (s *notation) addListPaths(raw []byte, path string) {
	if len(s.listPaths) >= maxNested || !bytes.Contains(raw, []byte("[")) {
		return
	}
	switch raw[0] {
	case '[':
		if s.listPaths == nil {
			s.listPaths = map[string]bool{}
		}
		hasText := false
		rawjson.Elements(raw, func(element []byte) bool {
			hasText = hasText || element[0] == '"'
			if element[0] == '[' {
				s.listPaths[InnerLists(path)] = false
			}
			s.addListPaths(element, path)
			return true
		})
		s.listPaths[path] = s.listPaths[path] || hasText
	case '{':
		rawjson.Members(raw, func(key, member []byte) bool {
			s.addListPaths(member, strings.TrimPrefix(path+"/"+strings.Trim(string(key), `"`), "/"))
			return true
		})
	}
}

// merge adds the statistics from another file.
func (s *notation) merge(o *notation) {
	s.part.merge(&o.part)
	s.nested += o.nested
	s.spans.Merge(o.spans)
	s.times.merge(&o.times)
	s.deferred = append(s.deferred, o.deferred...)
	s.blanks = union(s.blanks, o.blanks)
	s.dates, s.unevenDate = s.dates+o.dates, cmp.Or(s.unevenDate, o.unevenDate)
	if s.fractions == nil {
		s.fractions = map[string]bool{}
	}
	maps.Copy(s.fractions, o.fractions)
	s.fractionLengths, s.padded, s.exponent = s.fractionLengths|o.fractionLengths, cmp.Or(s.padded, o.padded), cmp.Or(s.exponent, o.exponent)
	s.values, s.digits, s.clocks, s.unevenClock = s.values+o.values, s.digits+o.digits, s.clocks+o.clocks, cmp.Or(s.unevenClock, o.unevenClock)
	s.widths, s.shortClocks, s.unevenShortClock = s.widths|o.widths, s.shortClocks+o.shortClocks, cmp.Or(s.unevenShortClock, o.unevenShortClock)
	s.lists, s.nonLists, s.nullElements = s.lists || o.lists, s.nonLists || o.nonLists, s.nullElements || o.nullElements
	if s.listPaths == nil {
		s.listPaths = map[string]bool{}
	}
	for path, hasText := range o.listPaths {
		s.listPaths[path] = s.listPaths[path] || hasText
	}
}

// isExponentOfCode reports whether a value such as 32E0134 is more likely to be a code than a number. That is the
// case if the exponent has three or more digits. It is also the case for a two-digit exponent that starts with zero
// or follows a mantissa of several digits.
func isExponentOfCode(number string) bool {
	exponentPos := strings.IndexAny(number, "eE")
	digits := len(number) - exponentPos - 1
	return exponentPos > 0 && (digits > 2 || digits == 2 && (exponentPos > 1 || number[exponentPos+1] == '0'))
}

// asIdentifier returns the Identifier alternative for a float column. It returns false if no value would lose
// information as a number.
func (s *notation) asIdentifier() (a Alternative, ok bool) {
	a = Alternative{Kind: Identifier, Example: cmp.Or(s.exponent, s.padded), Likely: s.fractionLengths == 0 && isExponentOfCode(s.exponent)}
	for _, written := range slices.Sorted(maps.Keys(s.fractions)) {
		whole, fraction, _ := strings.Cut(written, ".")
		if len(fraction) < 2 || !strings.HasSuffix(fraction, "0") || fraction[0] == '0' {
			continue
		}
		conflicts := s.fractions[strings.TrimSuffix(written, "0")]
		// Section and version numbers continue from 1.9 to 1.10 and 1.11, which is unlikely for prices.
		isSequence := fraction == "10" && (conflicts || s.fractions[whole+".9"] && (s.fractions[whole+".8"] || s.fractions[whole+".11"]))
		if conflicts || isSequence {
			a.Example, a.Likely = written, a.Likely || isSequence
		}
	}
	a.Uneven = s.exponent != "" || s.fractionLengths&(s.fractionLengths-1) != 0
	return a, a.Example != ""
}

// looksLikeMoney reports whether a fully sampled float column has some values with two fractional digits and none
// with more.
func (t *Table) looksLikeMoney(f *plan.Field) bool {
	s := t.notations[f.Name]
	if s == nil || !t.SampledAll || t.ReadOptions.Decimal+t.ReadOptions.Thousands != "" || f.Type != "float64" || s.exponent != "" || s.fractionLengths>>2 != 1 {
		return false
	}
	a, _ := s.asIdentifier()
	_, hasWords := t.withWords(*f)
	return !a.Likely && !hasWords
}

// PreferIdentifiers changes the columns whose values look like identifiers to text, and adds a warning for each.
func (t *Table) PreferIdentifiers() {
	for _, a := range t.Alternatives() {
		if a.Kind == Identifier && a.Likely {
			t.Retype(a.Field, "string")
			t.warnReadAsText(a.Field.Name, "column %q is text because %s looks like an identifier; set types= on @source to read it as numbers", a.Field.Name, a.Example)
		}
	}
}

// SuggestedTypes returns the types= option for a new pipeline. It contains the types that the source already
// declares, decimals for monetary amounts so that their sums are exact, and typed members for structs.
func (t *Table) SuggestedTypes() map[string]string {
	types := map[string]string{}
	for i := range t.Fields {
		if f := &t.Fields[i]; t.looksLikeMoney(f) {
			types[f.Name] = plan.Decimal(2)
		} else if f.Type == "json" && f.Stored != "" {
			types[f.Name] = Typed
		}
	}
	maps.Copy(types, t.ReadOptions.Types)
	return types
}

// HasSchema reports whether the file declares its column types.
func (t *Table) HasSchema() bool { return t.hasSchema }

// HasNullElements reports whether any sampled list in the column has a null element.
func (t *Table) HasNullElements(column string) bool {
	return t.notations[column] != nil && t.notations[column].nullElements
}

// HasNoLists reports whether the column has sampled values and none of them is a list.
func (t *Table) HasNoLists(column string) bool {
	s := t.notations[column]
	return s != nil && s.nonLists && !s.lists
}

// ListPaths returns the paths at which the column's sampled values contain lists. A path is "" for the value itself,
// and otherwise the keys that lead to the list, separated by slashes. The map value is true if some element is a
// string.
func (t *Table) ListPaths(column string) map[string]bool {
	if t.notations[column] == nil {
		return nil
	}
	return t.notations[column].listPaths
}

// InnerLists returns a key for the result of ListPaths. The key is present if the elements of the list at path are
// themselves lists.
func InnerLists(path string) string { return strings.TrimPrefix(path+"/[]", "/") }

// Alternatives returns the alternative interpretations of the columns whose type the source does not declare.
func (t *Table) Alternatives() (all []Alternative) {
	if t.revisedHeader {
		all = append(all, Alternative{Kind: SimpleHeader})
	}
	if shapes := t.ReadOptions.XML; shapes != nil {
		for i, path := range slices.Concat(shapes.Lists, shapes.Objects) {
			column, _, _ := strings.Cut(path, "/")
			a := Alternative{Kind: PlainValue, Field: plan.Field{Name: column}, Path: path}
			if i < len(shapes.Lists) {
				a.Kind = SingleValue
			}
			all = append(all, a)
		}
	}
	for _, f := range t.Fields {
		if a, ok := t.alternativeOf(f); ok && t.ReadOptions.Types[f.Name] == "" {
			all = append(all, a)
		}
		if a, ok := t.withWords(f); ok && t.ReadOptions.Types[f.Name] == "" {
			all = append(all, a)
		}
	}
	return all
}

func (t *Table) alternativeOf(f plan.Field) (a Alternative, ok bool) {
	if a, ok := t.asSpans(f); ok {
		return a, t.canReadSpans(f.Name)
	}
	s := cmp.Or(t.notations[f.Name], &notation{})
	withType := func(typ string) plan.Field { return plan.Field{Name: f.Name, Type: typ, Nullable: f.Nullable} }
	switch {
	case plan.IsWide(f.Type):
		return Alternative{Kind: DecimalText, Field: withType("string")}, true
	case t.declared[f.Name] && f.Type != "json": // a database has declared the type
	case f.Type == "float64" && t.ReadOptions.Decimal == "":
		a, ok = s.asIdentifier()
		a.Field = withType("string")
		return a, ok
	case f.Type == "duration" && !t.hasSchema:
		return Alternative{Kind: DurationText, Field: withType("string")}, true
	case f.Type == "string" && t.valueless[f.Name]:
		return Alternative{Kind: NoValues, Field: withType("int64")}, true
	case f.Type == "string" && s.values > 0 && s.digits == s.values && t.partitions[f.Name]:
		return Alternative{Kind: PaddedNumber, Field: withType("int64"), Conflicts: s.widths&(s.widths-1) != 0}, true
	case f.Type == "string" && s.shortClocks == s.values && s.unevenShortClock != "":
		return Alternative{Kind: ShortClock, Field: f, Example: s.unevenShortClock}, true
	case f.Type == "string" && s.values > 0 && s.clocks == s.values:
		a = Alternative{Kind: ClockDuration, Field: withType("duration"), Example: s.unevenClock, Conflicts: s.unevenClock != ""}
		a.Field.Stored = plan.Elapsed
		return a, true
	case strings.HasPrefix(f.Type, "[]") && t.hasSchema:
		a = Alternative{Kind: ListAsJSON, Field: withType("json")}
		a.Field.Stored = f.Shape().StoredAs("json")
		return a, true
	case f.Type == "json" && s.lists && s.nonLists:
		f.AlwaysList = true
		return Alternative{Kind: AlwaysList, Field: f}, true
	case f.Type == "json" && f.Stored != "" && !f.TypedMembers:
		f.TypedMembers = true
		return Alternative{Kind: TypedMembers, Field: f}, true
	}
	return a, false
}
