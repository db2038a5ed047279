package engine

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/pipeline/vector"
)

const (
	// maxBrokenRows is the number of rows that the result of a quality rule names.
	maxBrokenRows = 3
	// maxNamingRules limits the rules of a block that name rows, because a slice's counts must fit in one packet.
	maxNamingRules = 100
	// maxSearchedRows limits the search for the positions of duplicates. The step that counts them stores no positions,
	// which would take more memory than its keys.
	maxSearchedRows = 100_000
)

// BrokenRow is a row that breaks a quality rule.
type BrokenRow struct {
	Offset int64
	Place  string
}

// rowPosition is the position of a row in its source.
type rowPosition struct {
	source       string
	offset, line int64
}

func positionOf(from *vector.Origins, offset int64) rowPosition {
	p := rowPosition{source: from.Source, offset: offset}
	if from.Lines != nil {
		p.line = from.Lines(offset)
	}
	return p
}

// addBroken adds rows that break a rule, and keeps the first ones.
func (d *countDelta) addBroken(rule int, rows ...BrokenRow) {
	if d.broken == nil {
		d.broken = map[int][]BrokenRow{}
	}
	rows = append(d.broken[rule], rows...)
	slices.SortFunc(rows, func(a, b BrokenRow) int {
		return cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.Place, b.Place))
	})
	rows = slices.Compact(rows) // A step may make several rows from one record.
	d.broken[rule] = rows[:min(len(rows), maxBrokenRows)]
}

// firstRows returns Count.FirstRows.
func (d *countDelta) firstRows() (byRule []string) {
	named := 0
	for rule := 0; named < min(len(d.broken), maxNamingRules); rule++ {
		var places []string
		for _, row := range d.broken[rule] {
			places = append(places, row.Place)
		}
		byRule = append(byRule, strings.Join(places, ", "))
		named += min(len(places), 1)
	}
	return byRule
}

// nameRow records that a row breaks a rule, unless the row has no position. A stream's results name no rows.
func (in *blockInstance) nameRow(rule int, p rowPosition) {
	r, d := in.w.r, in.w.delta(in.b)
	isEarly := len(d.broken[rule]) < maxBrokenRows || p.offset < d.broken[rule][maxBrokenRows-1].Offset
	if isEarly && p.offset >= 0 && r.stream == nil {
		d.addBroken(rule, BrokenRow{p.offset, r.placeOf(p)})
	}
}

// duplicateSearch holds the first rows of a block, for its duplicateValues rules.
type duplicateSearch struct {
	mu       sync.Mutex
	rows     int                       // searched so far, summed over the rules
	earliest map[[2]uint64]rowPosition // by rule and hash of the key
}

// nameDuplicates names each row that repeats the key of an earlier row, in whichever order the workers see the two.
func (in *blockInstance) nameDuplicates(rule int, columns []int, rows *vector.Batch) {
	s := &in.b.duplicates
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rows >= maxSearchedRows {
		s.earliest = nil
		return
	}
	if s.rows == 0 {
		s.earliest = map[[2]uint64]rowPosition{}
	}
	s.rows += rows.Len
	keys := new(vector.Batch).Load(rows, columns).Columns(nil, columns)
	for i, hash := range new(vector.Probe).Hash(keys, rows.Len) {
		if slices.ContainsFunc(keys, func(v *vector.Vector) bool { return v.IsNull(i) }) {
			continue
		}
		key, row := [2]uint64{uint64(rule), hash}, positionOf(rows.From, rows.Origin(i).Offset)
		if other, isRepeated := s.earliest[key]; isRepeated {
			if other.offset < row.offset {
				row, other = other, row
			}
			in.nameRow(rule, other)
		}
		s.earliest[key] = row
	}
}
