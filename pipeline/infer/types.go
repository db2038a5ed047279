package infer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
)

// columns holds the columns of a file, in order of first appearance.
type columns struct {
	list   []*column
	index  map[string]int
	styles []numberStyle // candidate number styles for values in text form
	// textStyles is like styles, for the strings of a workbook or an XML document.
	textStyles []numberStyle
	// semicolons is true if the field separator is a semicolon, which is common in countries that use a point as the
	// thousands separator.
	semicolons bool
}

// isPointAmbiguous reports whether the point in a value such as 1.234 may be a thousands separator. It returns false
// if any column shows what the point means.
func (c *columns) isPointAmbiguous(style int) bool {
	return c.semicolons && style < 0 && !slices.ContainsFunc(c.list, func(c *column) bool {
		return c.isPlainNumeric() && c.candidates[0].name == "float64" && !c.styles.mayBeThousands()
	})
}

func (c *columns) indexOf(name string) int {
	i, ok := c.index[name]
	if !ok {
		if c.index == nil {
			c.index = map[string]int{}
		}
		i = len(c.list)
		c.index[name] = i
		c.list = append(c.list, &column{
			name: name, candidates: allTypes(), markers: map[string]bool{}, numericStrings: newNumericStrings(),
			styles: styleTracker{styles: c.styles}, textStyles: styleTracker{styles: c.textStyles},
		})
	}
	return i
}

// column accumulates the evidence about one column's type.
type column struct {
	name           string
	missing        int
	values         int
	empty          int    // count of blank strings, which are missing values except in a text column
	markerCount    int    // count of JSON strings that are null markers
	nested         bool   // some value is a list or an object, or only the JSON type can hold all values
	isBool         bool   // the values are booleans
	hasNumber      bool   // some JSON value is a number
	firstString    string // the first JSON string
	candidates     []*candidateType
	markers        map[string]bool // the common null markers that occur in the column
	untidy         [][]byte        // the JSON strings that are blank or, in XML, unusual numbers; see resolveUntidy
	repeatsLabel   bool            // the reader skipped a repetition of the header
	hasListedNull  bool            // some JSON string is listed in null=
	styles         styleTracker
	textStyles     styleTracker // see columns.textStyles
	textCause      textCause
	numericStrings numericStrings
	seen           map[string]valueClass
	decimalShapes  decimalShapes
	notation       notation
}

// valueClass is the classification of a value's text.
type valueClass uint8

const (
	unseen valueClass = iota
	isMarker
	isEmpty
	isValue
)

// maxSeen limits the number of distinct values that are remembered per column.
const maxSeen = 4096

// addText records a CSV value. Most columns have few distinct values, and a repeated value adds no information, so
// classifications are cached.
func (c *column) addText(s []byte) {
	if startsNested(s) && len(c.candidates) > 0 && json.Valid(s) {
		c.notation.deferred = append(c.notation.deferred, bytes.Clone(s))
		if c.isOnlyJSON() {
			c.notation.values++
			c.values++
			return
		}
	}
	if len(s) > 0 && (s[0]-'0' <= 9 || !slices.Contains(nullMarkers, string(s))) {
		c.notation.add(s)
	}
	if c.isRedundantNumber(s) {
		c.values++
		return
	}
	m := c.seen[string(s)]
	if m == unseen || m == isValue && len(c.candidates) == 0 && len(c.textCause.others) < maxOthers { // textCause needs to count every value
		c.remember(s, c.classify(string(s)))
		return
	}
	switch m {
	case isEmpty:
		c.empty++
	case isValue:
		c.values++
	}
}

func startsNested(s []byte) bool { return len(s) > 0 && (s[0] == '[' || s[0] == '{') }

// isOnlyJSON reports whether another list or object cannot change the column's type.
func (c *column) isOnlyJSON() bool {
	return c.nested && len(c.candidates) == 1 && c.candidates[0].name == "json"
}

func (c *column) remember(s []byte, m valueClass) {
	if c.seen == nil {
		c.seen = map[string]valueClass{}
	}
	if len(c.seen) < maxSeen {
		c.seen[string(s)] = m
	}
}

// isPlainNumeric reports whether the values are plain integers or plain decimals.
func (c *column) isPlainNumeric() bool {
	return len(c.candidates) > 0 && (c.candidates[0].name == "int64" || c.candidates[0].name == "float64")
}

// hasLongIntegers reports whether the values are integers, of which a float cannot represent all.
func (c *column) hasLongIntegers() bool {
	return c.isPlainNumeric() && !slices.ContainsFunc(c.candidates, func(t *candidateType) bool { return t.name == "float64" })
}

// hasWords reports whether the column is known to have a value that is neither a number nor a boolean in any notation.
func (c *column) hasWords() bool {
	return slices.ContainsFunc(append(slices.Clip(c.textCause.others), c.firstString), func(s string) bool {
		_, boolErr := text.Bool([]byte(s))
		return boolErr != nil && !isPlainNumber(s) && strings.ContainsFunc(s, unicode.IsLetter)
	})
}

// onlyNumbers reports whether all remaining candidate types are numeric, so that an integer fits all of them.
func (c *column) onlyNumbers() bool {
	return c.isPlainNumeric() && (c.candidates[len(c.candidates)-1].name == "float64" || c.candidates[len(c.candidates)-1].name == "int64")
}

// candidateType is a type that a column may have, as long as every value fits it.
type candidateType struct {
	name   string
	layout string
	fits   func(string) bool
}

// layouts lists common timestamp layouts. The unambiguous layouts come first. The rest come in pairs that differ
// only in the order of day and month.
var layouts = []string{
	"2006-01-02", "", "2006-01-02 15:04:05", "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04", "2006/01/02", "2006/01/02 15:04:05", "2006/01/02 15:04",
	"02.01.2006", "02.01.2006 15:04", "02.01.2006 15:04:05", "2.1.2006", "2.1.2006 15:04", "2 Jan 2006", "02 Jan 2006", "Jan 2, 2006", "02-Jan-2006", "2-Jan-2006",
	"02/01/2006", "01/02/2006", "02/01/2006 15:04", "01/02/2006 15:04", "02/01/2006 15:04:05", "01/02/2006 15:04:05",
	"2/1/2006", "1/2/2006", "2/1/2006 15:04", "1/2/2006 15:04", "2/1/2006 15:04:05", "1/2/2006 15:04:05",
	"02/01/2006 03:04:05 PM", "01/02/2006 03:04:05 PM", "2/1/2006 3:04 PM", "1/2/2006 3:04 PM", "2/1/2006 3:04:05 PM", "1/2/2006 3:04:05 PM",
	"02-01-2006", "01-02-2006",
}

func allTypes() []*candidateType {
	all := []*candidateType{
		{name: "int64", fits: func(s string) bool {
			n, err := text.Int([]byte(s), 64)
			return err == nil && strconv.FormatInt(n, 10) == s
		}},
		{name: "float64", fits: isFloat},
		{name: "bool", fits: func(s string) bool { return strings.EqualFold(s, "true") || strings.EqualFold(s, "false") }},
	}
	for _, l := range layouts {
		all = append(all, &candidateType{name: "time", layout: l, fits: func(s string) bool {
			t, err := text.Time([]byte(s), l)
			return err == nil && string(text.AppendTime(nil, t, l)) == s
		}})
	}
	all = append(all, &candidateType{name: "time", fits: func(s string) bool {
		_, err := text.Time([]byte(s), "")
		return err == nil && len(s) >= len("2006-01-02")
	}})
	for _, t := range nestedTypes {
		all = append(all, &candidateType{name: t, fits: func(s string) bool {
			switch {
			case s[0] == '{':
				return t == "json" && json.Valid([]byte(s))
			case s[0] == '[':
				return json.Valid([]byte(s)) && slices.Contains(listTypes(s), t)
			}
			return false
		}})
	}
	return all
}

// nestedTypes are the types for JSON lists and objects.
var nestedTypes = []string{"[]string", "[]int64", "[]float64", "[]bool", "json"}

// listTypes returns the list types that can hold a JSON list, and "json".
func listTypes(raw string) []string {
	fit := slices.Clone(nestedTypes)
	rawjson.Each(raw, func(e string) bool {
		excluded := []string{"[]string", "[]int64", "[]float64", "[]bool"}
		switch _, err := text.Int([]byte(e), 64); {
		case e[0] == '"':
			excluded = excluded[1:]
		case e[0] == 't' || e[0] == 'f':
			excluded = excluded[:3]
		case err == nil:
			excluded = []string{"[]string", "[]bool"}
		case text.IsNumber([]byte(e)):
			excluded = []string{"[]string", "[]int64", "[]bool"}
		}
		if !isFloat(e) { // not a number, or a number that would lose digits as a float
			excluded = append(slices.Clip(excluded), "[]float64")
		}
		fit = slices.DeleteFunc(fit, func(t string) bool { return slices.Contains(excluded, t) })
		return true
	})
	return fit
}

// nullMarkers are common spellings of a missing value. None of them is a valid number, date or boolean.
var nullMarkers = []string{
	"NA", "N/A", "n/a", "#N/A", "NULL", "null", "None", "NaN", "nan", "-", "--", `\N`, "?",
	"#DIV/0!", "#NAME?", "#NULL!", "#NUM!", "#REF!", "#VALUE!", "#SPILL!", "#CALC!", // spreadsheet errors
}

// classify classifies a value and updates the column's candidate types.
func (c *column) classify(s string) valueClass {
	trimmed := text.Respell(strings.TrimSpace(s))
	if slices.Contains(nullMarkers, trimmed) {
		c.markers[trimmed] = true
		return isMarker
	}
	if trimmed == "" {
		c.empty++
		return isEmpty
	}
	c.values++
	if isInteger := c.styles.add(trimmed); isInteger && trimmed != "-0" && c.onlyNumbers() {
		return isValue
	}
	prevType, prevCount := "", 0
	if len(c.candidates) > 0 {
		prevType, prevCount = c.candidates[0].name, c.values-1
	}
	c.narrow(trimmed, func(t *candidateType) bool { return !t.fits(trimmed) })
	c.nested = c.nested || trimmed[0] == '{' || trimmed[0] == '['
	if len(c.candidates) == 0 {
		c.textCause.add(trimmed, prevType, prevCount)
	}
	return isValue
}

// narrow removes the candidate types that s does not fit. If s is a number with too many digits for a float, narrow
// also records s in textCause.
func (c *column) narrow(s string, unfit func(*candidateType) bool) {
	c.candidates = slices.DeleteFunc(c.candidates, func(t *candidateType) bool {
		drop := unfit(t)
		if drop && t.name == "float64" && text.IsNumber([]byte(s)) {
			c.textCause.longNumber = s
		}
		return drop
	})
}

// textOf returns a JSON value as text, unquoted if it is a string.
func textOf(raw []byte) string {
	var s string
	if raw[0] != '"' || json.Unmarshal(raw, &s) != nil {
		s = string(raw)
	}
	return s
}

// addJSON records a raw JSON value. numbersWereText is as for notation.addJSON.
func (c *column) addJSON(raw []byte, numbersWereText bool) {
	if numbersWereText {
		c.textCause.countXML(raw)
	}
	switch {
	case c.isRedundantNumber(raw), startsNested(raw) && c.isOnlyJSON(), c.seen[string(raw)] == isValue:
		c.values++
	case c.seen[string(raw)] == isMarker:
		c.markerCount++
	case isBlank(raw):
		c.untidy = append(c.untidy, bytes.Clone(raw))
	case numbersWereText && respelled(raw) != nil:
		c.untidy = append(c.untidy, bytes.Clone(raw))
		c.addTextNumber(raw)
	default:
		class := c.classifyJSON(raw)
		c.remember(raw, class)
		if class == isValue && (raw[0] == '"' || numbersWereText) {
			c.addTextNumber(raw)
		}
	}
}

// classifyJSON is like classify, for a raw JSON value.
func (c *column) classifyJSON(raw []byte) valueClass {
	if s := strings.Trim(string(raw), `"`); len(s) == len(raw)-2 && slices.Contains(nullMarkers, s) {
		c.markers[s] = true
		c.markerCount++
		return isMarker
	}
	keep := func(names ...string) {
		c.candidates = slices.DeleteFunc(c.candidates, func(t *candidateType) bool { return !slices.Contains(names, t.name) })
	}
	c.values++
	if isBool := raw[0] == 't' || raw[0] == 'f'; c.values > 1 && isBool != c.isBool {
		c.nested = true // a mix of booleans and other values needs the JSON type, because a text column accepts numbers but not booleans
	} else {
		c.isBool = isBool
	}
	switch raw[0] {
	case '{':
		c.nested = true
		keep("json")
	case '[':
		c.nested = true
		keep(listTypes(string(raw))...)
	case '"':
		if digits := raw[1 : len(raw)-1]; len(digits) > 1 && digits[0] == '0' && len(bytes.Trim(digits, "0123456789")) == 0 {
			c.textCause.hasCode = true
		}
		if c.numericStrings.areNumbers() {
			c.numericStrings.add(textOf(raw))
		}
		if c.firstString == "" {
			c.firstString = textOf(raw)
		}
		keep("time", "json")
		if len(c.candidates) > 0 && c.candidates[0].name == "time" {
			s := textOf(raw)
			c.candidates = slices.DeleteFunc(c.candidates, func(t *candidateType) bool { return t.name != "json" && !t.fits(s) })
		}
	case 't', 'f':
		keep("bool", "json")
	default:
		c.hasNumber = true
		keep("int64", "float64", "json")
		c.narrow(string(raw), func(t *candidateType) bool { return t.name != "json" && !t.fits(string(raw)) })
	}
	return isValue
}

// assignTypes gives each column the first candidate type that can hold all of the column's values.
func (t *Table) assignTypes(cols *columns) {
	style := detectStyle(cols.list)
	if style >= 0 {
		t.ReadOptions.Decimal, t.ReadOptions.Thousands = cols.styles[style].options()
	}
	t.tidyTypes, t.onlyBlanks, t.longIntegers = map[string]plan.Field{}, map[string]bool{}, map[string]bool{}
	for _, c := range cols.list {
		t.resolveUntidy(c)
		if !c.nested { // JSON is not a candidate here, so a mix of strings and numbers becomes text
			c.candidates = slices.DeleteFunc(c.candidates, func(t *candidateType) bool { return t.name == "json" })
		}
	}
	ambiguousPoint := cols.isPointAmbiguous(style)
	t.separators, t.markers = map[string]separators{}, map[string]map[string]bool{}
	for _, c := range cols.list {
		f := plan.Field{Name: c.name, Type: "string"}
		if ambiguousPoint && c.isPlainNumeric() && c.styles.mayBeThousands() {
			t.warnReadAsText(c.name, `column %q is text because the separator in %s may mark thousands or decimals; set decimal=",", thousands="." or decimal="." on @source`, c.name, c.styles.firstGrouped)
		} else if c.values > 0 {
			t.chooseType(c, &f, style)
		}
		if f.Type == "string" && c.firstString != "" && c.numericStrings.areNumbers() {
			t.numericText = append(t.numericText, f.Name)
		}
		t.markers[f.Name] = c.markers
		t.separators[f.Name] = c.styles.separatorsOf(&f, style)
		t.Fields = append(t.Fields, f)
	}
	t.valueless, t.codes = map[string]bool{}, map[string]bool{}
	t.hasEmpty, t.hasWords, t.notations = map[string]bool{}, map[string]bool{}, map[string]*notation{}
	for i, c := range cols.list {
		f := &t.Fields[i]
		t.valueless[c.name], t.codes[c.name] = c.values == 0, c.textCause.hasCode
		t.hasEmpty[c.name], t.notations[c.name] = c.empty > 0, &c.notation
		t.hasWords[c.name] = f.Type == "string" && c.hasWords()
		t.longIntegers[c.name] = t.longIntegers[c.name] || c.hasLongIntegers()
		marked := false
		for _, m := range slices.Sorted(maps.Keys(c.markers)) {
			null := &t.ReadOptions.InferredNullMarkers
			switch {
			case m == `\N`: // databases use \N only for null, so it is a null marker even in text columns
				null = &t.ReadOptions.Null
			case f.Type == "string" && c.values > 0:
				continue
			}
			marked = marked || f.Type != "string" || m == `\N`
			if !slices.Contains(t.ReadOptions.Null, m) && !slices.Contains(*null, m) {
				*null = append(*null, m)
			}
		}
		f.Nullable = c.missing > 0 || c.hasListedNull || marked || c.values+c.markerCount == 0 || c.empty > 0 && f.Type != "string"
	}
	slices.Sort(t.ReadOptions.Null)
	slices.Sort(t.ReadOptions.InferredNullMarkers)
}

// chooseType sets the type of one column. style is the index of the file's number style, or -1 for plain numbers.
func (t *Table) chooseType(c *column, f *plan.Field, style int) {
	reason := ""
	switch w := &c.styles; {
	case w.fits(style):
		f.Type = "int64"
		if w.fraction&(1<<style) != 0 {
			f.Type = "float64"
		}
		return
	case w.violatesSpecifiedStyle() && c.isPlainNumeric():
		reason = fmt.Sprintf(" because %s is not a number in the format that decimal= and thousands= on @source specify", w.firstGrouped)
	case len(c.candidates) > 0 && c.ambiguous():
		reason = " because its dates may have either the day or the month first; set layout= in a contract"
	case len(c.candidates) > 0:
		f.Type, f.Layout = c.candidates[0].name, c.candidates[0].layout
		return
	case w.matchesAnyStyle() && strings.Contains(w.firstGrouped, ","):
		reason = fmt.Sprintf(` because the separator in %s may mark thousands or decimals; set decimal="," or thousands="," on @source`, w.firstGrouped)
	case w.matchesAnyStyle():
		separator := []rune(strings.Trim(w.firstGrouped, "-0123456789"))[0]
		switch {
		case unicode.IsSpace(separator):
			separator = ' '
		case separator == '\u2019':
			separator = '\''
		}
		options := fmt.Sprintf("thousands=%q", string(separator))
		if separator == '.' || t.ReadOptions.Decimal == "," {
			options = `decimal=",", ` + options
		}
		reason = fmt.Sprintf(` because %s may be a number or a code; if it is a number, set %s on @source`, w.firstGrouped, options)
	case c.hasNumber && c.firstString != "" && !c.textCause.hasCode && !c.textCause.isMostlyWords():
		reason = fmt.Sprintf(" because it contains %.40q among its numbers; use a cast step to convert it to numbers", c.firstString)
	default:
		reason = cmp.Or(c.textCause.reason(), c.numericStrings.reason())
	}
	if reason != "" {
		t.warnReadAsText(c.name, "column %q is text%s", c.name, reason)
	}
}

// ambiguous reports whether the values are dates that are also valid with the day and month swapped.
func (c *column) ambiguous() bool {
	best := c.candidates[0]
	return best.name == "time" && best.layout != "" && !strings.HasPrefix(best.layout, "2006") &&
		slices.ContainsFunc(c.candidates[1:], func(o *candidateType) bool { return o.name == "time" && differOnlyInOrder(best.layout, o.layout) })
}

// differOnlyInOrder reports whether two layouts differ only in the order of their parts.
func differOnlyInOrder(a, b string) bool {
	x, y := []byte(a), []byte(b)
	slices.Sort(x)
	slices.Sort(y)
	return a != b && string(x) == string(y)
}
