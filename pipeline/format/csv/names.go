package csv

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/text"
)

// kind tells texts, numbers, dates and truth values apart. A year is a text: columns are named like one.
type kind byte

const (
	isText kind = iota
	isNumber
	isDate
	isTruth
)

func kindOf(s string) kind {
	if strings.EqualFold(s, "true") || strings.EqualFold(s, "false") {
		return isTruth
	}
	if len(s) >= 10 && s[4] == '-' && s[7] == '-' {
		if _, err := text.Time([]byte(s), ""); err == nil {
			return isDate
		}
		return isText
	}
	if day := strings.SplitN(s, "/", 3); len(day) == 3 && strings.Trim(s[:len(s)-len(day[2])], "0123456789/") == "" {
		return isDate
	}
	digits := strings.TrimLeft(s, "+-")
	if digits == "" || strings.Trim(digits, "0123456789.,'"+spaces) != "" || digits[0]-'0' > 9 {
		return isText
	}
	if len(digits) == 4 && digits[0] != '0' && !strings.ContainsAny(digits, ".,") {
		return isText
	}
	return isNumber
}

// Columns is what the beginning of a file says of its columns.
type Columns struct {
	Names   []string
	Unnamed []int // the places of those that have values but no name
	// NoHeader is true where the first line is a record already. The names are made up then.
	NoHeader bool
	// Doubt is a warning if the lines above the header may be records.
	Doubt string
}

// Names returns the columns of a file of which nothing is known.
func Names(head format.Head, how plan.Reading) (c Columns, err error) {
	if isJSON(head.Data) {
		return c, errJSON()
	}
	t := &Table{Source: format.Source{Reading: how}}
	seps, from := separators, 0
	if how.Form != "" { // the text was converted
		seps = ","
	} else if how.Delimiter != "" {
		seps = how.Delimiter
	}
	if sep, rest, ok := hint(head.Data); ok {
		seps, from = string(sep), rest
	}
	var best sample
	for i := range len(seps) {
		s, bad := t.sample(head, from, seps[i])
		if len(s.records) == 0 {
			if err == nil {
				err = bad
			}
			continue
		}
		if best.records == nil || s.better(&best) {
			best = s
		}
	}
	if best.records == nil {
		if err == nil {
			err = format.ErrEmpty
		}
		return c, errs.E(errs.Invalid, op, "%w", err).WithHint("a CSV file begins with a line that names its columns")
	}
	c.Names = best.records[best.header]
	if c.NoHeader = how.HeaderHeight() == 0 && best.isRecord(best.header); c.NoHeader || how.NoHeader {
		for i := range c.Names {
			c.Names[i] = "c" + strconv.Itoa(i+1)
		}
		return c, nil
	}
	c.Doubt = best.doubt(best.header)
	for i, name := range c.Names {
		if name == "" && slices.ContainsFunc(best.records[best.header+1:], func(r []string) bool { return i < len(r) && r[i] != "" }) {
			c.Unnamed = append(c.Unnamed, i)
		}
	}
	return c, nil
}

// isJSON reports whether a text begins as JSON does: with an object or with a list of them.
func isJSON(data []byte) bool {
	line, _, _ := bytes.Cut(bytes.TrimSpace(data), []byte("\n"))
	if len(line) == 0 || line[0] != '{' && line[0] != '[' {
		return false
	}
	line = bytes.TrimSpace(line[1:])
	return len(line) == 0 || bytes.IndexByte([]byte(`{["`), line[0]) >= 0
}

func errJSON() error {
	return errs.E(errs.Invalid, op, "the file holds JSON, not CSV").
		WithHint("say format=json on @source, or give the file a name that ends with .json")
}

// sample is the beginning of a file, cut by one separator.
type sample struct {
	sep     byte
	records [][]string // those that are not blank
	width   int        // the number of fields that most records have, 1 if the separator cuts none evenly
	alike   float64    // the share of records with so many
	header  int        // the place of the record that names the columns
	// afterBlank says of each record whether a blank line is above it. It is nil where that is not to count.
	afterBlank []bool
}

// sample returns the first records under a separator, and the error of the first one that cannot
// be read.
func (t *Table) sample(head format.Head, from int, sep byte) (s sample, err error) {
	s = sample{sep: sep, width: 1}
	all, spaced := 0, true // spaced is true where a space follows every separator, as in a sentence
	placed, blank := t.Reading.HeaderHeight() > 0, false
	for p := from; p < len(head.Data) && all < maxHeaderLine; {
		read := t.read
		if placed && p == from {
			read = t.readHeader
		}
		c, bad := read(head, p, sep)
		if c.end <= p {
			break
		}
		p = c.end
		if bad == nil && strings.Join(c.names, "") == "" {
			blank = true
			continue
		}
		all++
		if bad == nil {
			if !t.Reading.SimpleHeader {
				s.afterBlank, blank = append(s.afterBlank, blank), false
			}
			s.records = append(s.records, c.names)
			spaced = spaced && (len(c.names) == 1 || c.spaced)
		} else if err == nil {
			err = bad
		}
	}
	if placed && len(s.records) > 0 {
		s.width = len(s.records[0])
		s.alike = float64(s.count(s.width)) / float64(all)
		return s, err
	}
	most := 0
	for _, r := range s.records {
		if n := s.count(len(r)); len(r) > 1 && n > most {
			s.width, most = len(r), n
		}
	}
	s.header = s.findHeader()
	few := most*2 < len(s.records)-s.header || most < 3 && most*3 < len(s.records)
	if at := s.unlike(); s.width > 1 && !few && at >= 0 {
		s.header, s.width = at, len(s.records[at])
	} else if s.header == 1 && s.width > 1 && s.isRecord(1) && s.count(s.width) == len(s.records) {
		s.header = 0 // a header that lacks most names, such as "id,,"
	} else if s.width > 1 && (few || s.header > 0 && (s.isRecord(s.header) || !s.names(s.header) && (spaced || s.isUneven() || filled(s.records[s.header]) == 1))) {
		s.width, s.header = 1, 0 // a text that has some commas: the line above it is no title
	}
	s.alike = float64(s.count(s.width)) / float64(max(all, 1))
	return s, err
}

// unlike returns the place of a header whose records all have more or fewer fields, -1 if there is none. A
// run says so of each record. A title has fewer fields than the names below it.
func (s *sample) unlike() int {
	if s.header == 0 || s.names(s.header) || len(s.records[s.header-1]) == s.width && s.followsPreamble(s.header-1, s.header) {
		return -1
	}
	above := s.records[s.header-1]
	if len(above) < 2 || slices.Contains(above, "") || len(above) < s.width && !s.isRecord(s.header) {
		return -1
	}
	return s.header - 1
}

// isUneven reports whether a record of one field stands among the wide ones below the header. A remark
// or a total stands behind them.
func (s *sample) isUneven() bool {
	narrow := false
	for _, r := range s.records[s.header+1:] {
		if len(r) == 1 {
			narrow = true
		} else if narrow {
			return true
		}
	}
	return false
}

// fits reports whether a record has a number of fields. Empty ones behind the last column do not
// count, as in Table.count.
func fits(r []string, width int) bool {
	return len(r) >= width && strings.Join(r[width:], "") == ""
}

// count returns how many records have a number of fields.
func (s *sample) count(width int) (n int) {
	for _, r := range s.records {
		if fits(r, width) {
			n++
		}
	}
	return n
}

// noSeparator is no character of a text in UTF-8.
const noSeparator = 0xff

// alone returns the separator of a file whose header has one field: none, for its texts may hold commas,
// or the one with which a program ends every record.
func (t *Table) alone(head format.Head, from int, seps string) byte {
	if len(seps) == 1 {
		return seps[0]
	}
	for i := range len(seps) {
		s, _ := t.sample(head, from, seps[i])
		if len(s.records) > 0 && !slices.ContainsFunc(s.records, func(r []string) bool { return len(r) == 1 || !fits(r, 1) }) {
			return seps[i]
		}
	}
	return noSeparator
}

// Unusual returns a character that cuts all first records of a file into as many fields, though it is none
// that a source finds out, false if there is none.
func Unusual(head format.Head) (sep byte, ok bool) {
	t := &Table{}
	for _, sep := range []byte("~^: ") {
		s, err := t.sample(head, 0, sep)
		if err == nil && s.width > 1 && s.alike == 1 && s.header == 0 && len(s.records) > 1 && (sep != ' ' || s.names(0)) {
			return sep, true
		}
	}
	return 0, false
}

// better reports whether s cuts the file more evenly than o. Where both cut it the same, a comma
// is the one that more likely stands in texts and numbers.
func (s *sample) better(o *sample) bool {
	switch {
	case (s.width > 1) != (o.width > 1):
		return s.width > 1
	case s.alike != o.alike:
		return s.alike > o.alike
	case s.header != o.header:
		return s.header < o.header
	case s.width != o.width:
		return s.width > o.width
	}
	return s.width > 1 && o.sep == ','
}

// findHeader returns the place of the record that names the columns: the first one as wide as the
// others of which more than half of the fields are filled, or a later one that names columns of
// values where that one does not. The lines above it are titles and remarks.
func (s *sample) findHeader() int {
	most, first := 0, -1
	for _, r := range s.records {
		if fits(r, s.width) {
			most = max(most, filled(r))
		}
	}
	for i, r := range s.records {
		switch {
		case !fits(r, s.width) || filled(r)*2 <= most:
		case first < 0:
			first = i
		case (filled(r) > filled(s.records[first]) || strings.HasPrefix(s.records[first][0], "# ")) && !s.names(first) && s.names(i), s.followsPreamble(first, i):
			return i
		}
	}
	return max(first, 0)
}

// names reports whether some field of a record is a text above values, as a column's name is.
func (s *sample) names(at int) bool {
	for i, name := range s.records[at] {
		if name != "" && kindOf(name) == isText && !isMissing(name) && s.below(at, i) != isText {
			return true
		}
	}
	return false
}

// below returns the kind that all values of a column have below a record, isText if they differ.
func (s *sample) below(at, column int) kind {
	found := isText
	for _, r := range s.records[at+1:] {
		if column >= len(r) || r[column] == "" || isMissing(r[column]) {
			continue
		}
		k := kindOf(r[column])
		if k == isText || found != isText && k != found {
			return isText
		}
		found = k
	}
	return found
}

// isRecord reports whether a record that could be the header holds values: a number or a date
// stands above others like it, or above nothing, and no other field names a column of values.
func (s *sample) isRecord(at int) bool {
	if s.names(at) {
		return false
	}
	for i, name := range s.records[at] {
		if k := kindOf(name); k != isText && (at == len(s.records)-1 || s.below(at, i) == k) {
			return true
		}
	}
	return false
}

// filled counts the names of a header. The column of row numbers that pandas and R write has
// none and counts, too.
func filled(names []string) (n int) {
	for _, name := range names {
		if name != "" {
			n++
		}
	}
	if n == len(names)-1 && n > 0 && names[0] == "" {
		n++
	}
	return n
}
