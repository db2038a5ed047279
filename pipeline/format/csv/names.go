package csv

import (
	"bytes"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
)

// kind classifies a field as text, number, date or boolean. A year counts as text, because years are often column
// names.
type kind byte

const (
	isText kind = iota
	isNumber
	isDate
	isBool
)

func kindOf(s string) kind {
	if strings.EqualFold(s, "true") || strings.EqualFold(s, "false") {
		return isBool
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

// Columns describes the columns that were detected at the start of a file.
type Columns struct {
	Names   []string
	Unnamed []int // indexes of the columns that have values in the first records, but no name
	// NoHeader is true if the first line is a data record. The names are then generated.
	NoHeader bool
	// HeaderDoubt is set if the lines above the header may be data records.
	HeaderDoubt format.Note
}

// DetectColumns detects the columns of a file whose schema is unknown.
func DetectColumns(head format.Head, opts plan.ReadOptions) (c Columns, err error) {
	if isJSON(head.Data) {
		return c, errJSON()
	}
	t := &Table{ReadOptions: opts}
	seps, from := separators, 0
	if opts.SourceFormat != "" { // the input was converted from another format
		seps = ","
	} else if opts.Delimiter != "" {
		seps = opts.Delimiter
	}
	if sep, afterHint, ok := separatorHint(head.Data); ok {
		seps, from = string(sep), afterHint
	}
	var best sample
	for i := range len(seps) {
		s, sampleErr := t.sample(head, from, seps[i])
		if len(s.records) == 0 {
			if err == nil {
				err = sampleErr
			}
			continue
		}
		if best.records == nil || s.betterThan(&best) {
			best = s
		}
	}
	if best.records == nil {
		if err == nil {
			err = format.ErrEmpty
		}
		return c, errs.E(errs.Invalid, op, "%w", err).WithHint("start the CSV file with a header line that lists the column names")
	}
	c.Names = best.records[best.header]
	if c.NoHeader = opts.HeaderHeight() == 0 && best.isRecord(best.header); c.NoHeader || opts.NoHeader {
		for i := range c.Names {
			c.Names[i] = positionalName(i)
		}
		return c, nil
	}
	c.HeaderDoubt = best.headerDoubt(best.header)
	for i, name := range c.Names {
		if name == "" && slices.ContainsFunc(best.records[best.header+1:], func(r []string) bool { return i < len(r) && r[i] != "" }) {
			c.Unnamed = append(c.Unnamed, i)
		}
	}
	return c, nil
}

// isJSON reports whether data starts with a JSON object or array.
func isJSON(data []byte) bool {
	line, _, _ := bytes.Cut(bytes.TrimSpace(data), []byte("\n"))
	if len(line) == 0 || line[0] != '{' && line[0] != '[' {
		return false
	}
	line = bytes.TrimSpace(line[1:])
	return len(line) == 0 || bytes.IndexByte([]byte(`{["`), line[0]) >= 0
}

func errJSON() error {
	return errs.E(errs.Invalid, op, "the file contains JSON, not CSV").
		WithHint("set format=json on @source, or rename the file to end in .json")
}

// sample holds the first records of a file, split with one candidate separator.
type sample struct {
	sep      byte
	records  [][]string // non-blank records
	width    int        // the most common field count, or 1 if the separator does not split the records evenly
	evenness float64    // the fraction of records that have width fields
	header   int        // index of the header in records
	// afterBlank[i] is true if a blank line precedes record i. It is nil if blank lines must not affect header
	// detection.
	afterBlank []bool
}

// sample splits the first records with sep. It also returns the error of the first record that cannot be parsed.
func (t *Table) sample(head format.Head, from int, sep byte) (s sample, err error) {
	s = sample{sep: sep, width: 1}
	total, spaced := 0, true // spaced is true if a space follows every separator, as in prose
	explicitHeader, blank := t.ReadOptions.HeaderHeight() > 0, false
	for p := from; p < len(head.Data) && total < maxHeaderLine; {
		read := t.readCandidate
		if explicitHeader && p == from {
			read = t.readHeader
		}
		c, readErr := read(head, p, sep)
		if c.end <= p {
			break
		}
		p = c.end
		if readErr == nil && strings.Join(c.names, "") == "" {
			blank = true
			continue
		}
		total++
		if readErr == nil {
			if !t.ReadOptions.SimpleHeader {
				s.afterBlank, blank = append(s.afterBlank, blank), false
			}
			s.records = append(s.records, c.names)
			spaced = spaced && (len(c.names) == 1 || c.spaced)
		} else if err == nil {
			err = readErr
		}
	}
	if explicitHeader && len(s.records) > 0 {
		s.width = len(s.records[0])
		s.evenness = float64(s.count(s.width)) / float64(total)
		return s, err
	}
	maxCount := 0
	for _, r := range s.records {
		if n := s.count(len(r)); len(r) > 1 && n > maxCount {
			s.width, maxCount = len(r), n
		}
	}
	s.header = s.findHeader()
	tooFewMatch := maxCount*2 < len(s.records)-s.header || maxCount < 3 && maxCount*3 < len(s.records)
	if mismatched := s.mismatchedHeader(); s.width > 1 && !tooFewMatch && mismatched >= 0 {
		s.header, s.width = mismatched, len(s.records[mismatched])
	} else if s.header == 1 && s.width > 1 && s.isRecord(1) && s.count(s.width) == len(s.records) {
		s.header = 0 // a header in which most names are empty, such as "id,,"
	} else if s.width > 1 && (tooFewMatch || s.header > 0 && (s.isRecord(s.header) || !s.labelsValues(s.header) && (spaced || s.isUneven() || countFilled(s.records[s.header]) == 1))) {
		s.width, s.header = 1, 0 // the file has one text column in which some values contain the separator, so the first line is the header and not a title
	}
	s.evenness = float64(s.count(s.width)) / float64(max(total, 1))
	return s, err
}

// mismatchedHeader returns the index of a header whose field count differs from that of all its records, or -1 if
// there is none. If such a header is used, the run rejects each record because of its field count. A title line is
// not treated as such a header. It is recognised by having fewer fields than the row of column names below it.
func (s *sample) mismatchedHeader() int {
	if s.header == 0 || s.labelsValues(s.header) || len(s.records[s.header-1]) == s.width && s.followsPreamble(s.header-1, s.header) {
		return -1
	}
	above := s.records[s.header-1]
	if len(above) < 2 || slices.Contains(above, "") || len(above) < s.width && !s.isRecord(s.header) {
		return -1
	}
	return s.header - 1
}

// isUneven reports whether a single-field record appears between wider records below the header. Such a record is
// unlikely to be a comment or a total, because those come after the last wide record.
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

// hasWidth reports whether a record has width fields. Empty fields after the last column are ignored, as in
// Table.checkFieldCount.
func hasWidth(r []string, width int) bool {
	return len(r) >= width && strings.Join(r[width:], "") == ""
}

// count returns the number of records that have width fields.
func (s *sample) count(width int) (n int) {
	for _, r := range s.records {
		if hasWidth(r, width) {
			n++
		}
	}
	return n
}

// noSeparator is a byte that never occurs in UTF-8.
const noSeparator = 0xff

// singleColumnSeparator returns the separator for a file whose header has one field. If every record ends with a
// separator, as some programs write, it returns that separator. Otherwise it returns noSeparator, because the values
// may contain commas.
func (t *Table) singleColumnSeparator(head format.Head, from int, seps string) byte {
	if len(seps) == 1 {
		return seps[0]
	}
	for i := range len(seps) {
		s, _ := t.sample(head, from, seps[i])
		if len(s.records) > 0 && !slices.ContainsFunc(s.records, func(r []string) bool { return len(r) == 1 || !hasWidth(r, 1) }) {
			return seps[i]
		}
	}
	return noSeparator
}

// UnusualSeparator looks for a character that splits all of the first records into the same number of fields. It
// tries only characters that are not detected automatically. ok is false if there is no match.
func UnusualSeparator(head format.Head) (sep byte, ok bool) {
	t := &Table{}
	for _, sep := range []byte("~^: ") {
		s, err := t.sample(head, 0, sep)
		if err == nil && s.width > 1 && s.evenness == 1 && s.header == 0 && len(s.records) > 1 && (sep != ' ' || s.labelsValues(0)) {
			return sep, true
		}
	}
	return 0, false
}

// betterThan reports whether s splits the file more evenly than o. In a tie, any other separator is preferred to the
// comma, because commas are more likely to occur inside text and numbers.
func (s *sample) betterThan(o *sample) bool {
	switch {
	case (s.width > 1) != (o.width > 1):
		return s.width > 1
	case s.evenness != o.evenness:
		return s.evenness > o.evenness
	case s.header != o.header:
		return s.header < o.header
	case s.width != o.width:
		return s.width > o.width
	}
	return s.width > 1 && o.sep == ','
}

// findHeader returns the index of the header: the first record that has the common width and more than half of its
// fields filled. A later record may be chosen instead if it looks more like a header (see labelsValues and
// followsPreamble). The lines above the header are titles and comments.
func (s *sample) findHeader() int {
	maxFilled, firstCandidate := 0, -1
	for _, r := range s.records {
		if hasWidth(r, s.width) {
			maxFilled = max(maxFilled, countFilled(r))
		}
	}
	for i, r := range s.records {
		switch {
		case !hasWidth(r, s.width) || countFilled(r)*2 <= maxFilled:
		case firstCandidate < 0:
			firstCandidate = i
		case (countFilled(r) > countFilled(s.records[firstCandidate]) || strings.HasPrefix(s.records[firstCandidate][0], "# ")) && !s.labelsValues(firstCandidate) && s.labelsValues(i), s.followsPreamble(firstCandidate, i):
			return i
		}
	}
	return max(firstCandidate, 0)
}

// labelsValues reports whether the record has a text field above a column of typed values, which suggests a column
// name.
func (s *sample) labelsValues(index int) bool {
	for i, name := range s.records[index] {
		if name != "" && kindOf(name) == isText && !isCommonNullMarker(name) && s.kindBelow(index, i) != isText {
			return true
		}
	}
	return false
}

// kindBelow returns the kind that all values of a column share below record index, or isText if they differ.
func (s *sample) kindBelow(index, column int) kind {
	found := isText
	for _, r := range s.records[index+1:] {
		if column >= len(r) || r[column] == "" || isCommonNullMarker(r[column]) {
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

// isRecord reports whether a header candidate is really a data record. Two conditions must hold. First, none of its
// fields looks like a column name (see labelsValues). Second, it has a number, date or boolean, and either the
// values below that field are of the same kind or there are no more records.
func (s *sample) isRecord(index int) bool {
	if s.labelsValues(index) {
		return false
	}
	for i, name := range s.records[index] {
		if k := kindOf(name); k != isText && (index == len(s.records)-1 || s.kindBelow(index, i) == k) {
			return true
		}
	}
	return false
}

// countFilled counts the non-empty names in a header. The unnamed row-number column that pandas and R write also
// counts.
func countFilled(names []string) (n int) {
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
