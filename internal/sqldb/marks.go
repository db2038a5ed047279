package sqldb

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"io"
	"slices"
)

// mark stands for a row, by hashes. Rows are told apart by their value first, which is the growing one together with the
// primary key, because their other columns may change. The hash of the whole row only decides among rows with one value, in
// a source without a key, and only if their number has grown.
type mark struct {
	value uint64
	row   uint32
}

const markSize = 12

// markOf reads the digits of Table.mark at the start of a row.
func markOf(row []byte) (mark, error) {
	var b [markSize]byte
	if len(row) <= 2*markSize {
		return mark{}, errMark
	}
	if _, err := hex.Decode(b[:], row[:2*markSize]); err != nil {
		return mark{}, errMark
	}
	return unpack(b[:]), nil
}

func unpack(b []byte) mark { return mark{binary.BigEndian.Uint64(b), binary.BigEndian.Uint32(b[8:])} }

// marks is a list of marks as it is stored.
type marks []byte

func (all marks) with(m mark) marks {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(all, m.value), m.row)
}

func (all marks) byValue() groups {
	out := groups{}
	for ; len(all) >= markSize; all = all[markSize:] {
		m := unpack(all)
		out[m.value] = append(out[m.value], m.row)
	}
	return out
}

// groups has the hashes of rows by that of their value.
type groups map[uint64][]uint32

// collect returns a function that adds the marks whose value is one of some.
func (g groups) collect(some groups) func(mark) {
	return func(m mark) {
		if some[m.value] != nil {
			g[m.value] = append(g[m.value], m.row)
		}
	}
}

// covers reports whether each value has as many rows as in other groups, or more.
func (g groups) covers(other groups) bool {
	for value, rows := range other {
		if len(g[value]) < len(rows) {
			return false
		}
	}
	return true
}

// filter leaves rows out of a split. Where it cannot tell a new row from a changed one, it keeps both.
type filter struct {
	only   groups          // if not nil, rows with other values are left out
	values map[uint64]bool // all rows with these values are left out
	rows   map[mark]int    // so many rows with each mark are left out
}

// dropRead leaves out the rows that an earlier run has read.
func (f *filter) dropRead(read, now groups) {
	f.values = map[uint64]bool{}
	for value, rows := range read {
		if len(now[value]) <= len(rows) {
			f.values[value] = true
		} else {
			f.drop(value, rows)
		}
	}
}

// dropAdded leaves out the rows that have come since the listing. The next run reads them.
func (f *filter) dropAdded(listed, now groups) {
	for value, rows := range listed {
		left := map[uint32]int{}
		for _, row := range rows {
			left[row]++
		}
		added := slices.DeleteFunc(slices.Clone(now[value]), func(row uint32) bool {
			left[row]--
			return left[row] >= 0
		})
		if len(added) == len(now[value])-len(rows) { // no listed row has changed
			f.drop(value, added)
		}
	}
}

func (f *filter) drop(value uint64, rows []uint32) {
	if f.rows == nil {
		f.rows = map[mark]int{}
	}
	for _, row := range rows {
		f.rows[mark{value, row}]++
	}
}

func (f *filter) keeps(m mark) bool {
	if f.only != nil && f.only[m.value] == nil || f.values[m.value] {
		return false
	}
	if f.rows[m] > 0 {
		f.rows[m]--
		return false
	}
	return true
}

// writer returns a function that takes rows whose first column is their mark, and writes those that are kept without it.
func (f *filter) writer(w io.Writer) func(row []byte, header bool) error {
	return func(row []byte, header bool) error {
		if !header {
			if m, err := markOf(row); err != nil || !f.keeps(m) {
				return err
			}
		}
		_, rest, _ := bytes.Cut(row, []byte{','})
		_, err := w.Write(rest)
		return err
	}
}
