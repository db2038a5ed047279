package parquet

import (
	"bytes"
	"errors"
	"slices"
	"testing"
)

func TestRuns(t *testing.T) {
	for _, tt := range []struct {
		name         string
		data         []byte
		width, count int
		want         []int32 // nil if an error is expected
	}{
		// The example from the specification: the numbers 0 to 7 with a bit width of 3.
		{"packed", []byte{3, 0x88, 0xc6, 0xfa}, 3, 8, []int32{0, 1, 2, 3, 4, 5, 6, 7}},
		{"packed with padding", []byte{3, 0x88, 0xc6, 0xfa}, 3, 5, []int32{0, 1, 2, 3, 4}},
		{"a run, then packed", []byte{6, 5, 3, 0x88, 0xc6, 0xfa}, 3, 5, []int32{5, 5, 5, 0, 1}},
		{"wide", []byte{4, 0x01, 0x02, 0x03}, 20, 2, []int32{0x30201, 0x30201}},
		{"no bits", nil, 0, 3, []int32{0, 0, 0}},
		{"a run that is longer than the page", []byte{0xfe, 0xff, 0xff, 0xff, 0x0f, 1}, 1, 2, []int32{1, 1}},
		{"truncated", []byte{6, 5}, 3, 5, nil},
		{"truncated in packed values", []byte{3, 0x88}, 3, 8, nil},
		{"nothing", nil, 3, 1, nil},
		{"too wide", []byte{2, 1, 1, 1, 1, 1}, 33, 1, nil},
	} {
		var codes codeRuns
		got := make([]int32, tt.count)
		err := codes.parse(tt.data, tt.width, tt.count)
		if err == nil {
			err = codes.decode(got, 0)
		}
		if tt.want == nil != (err != nil) || tt.want != nil && !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, %v; want %v", tt.name, got, err, tt.want)
		}
	}
}

// FuzzExcerpts checks that any range and any rows of a page decode as the whole page does.
func FuzzExcerpts(f *testing.F) {
	f.Add([]byte{6, 1, 5, 0xa5, 0x3c, 200, 1, 0, 3, 0xff}, []byte{6, 5, 7, 0x88, 0xc6, 0xfa, 1, 2, 3, 4, 5, 6, 100, 2}, uint8(3), uint16(127), uint16(5), uint16(3))
	f.Add([]byte{0x90, 3, 1}, slices.Concat([]byte{51}, bytes.Repeat([]byte{0x35, 0xa7, 0x0e}, 70)), uint8(7), uint16(200), uint16(67), uint16(9))
	f.Add([]byte{0xa0, 0x9c, 1, 1}, bytes.Repeat([]byte{18, 5, 0, 1, 3, 1, 2, 3, 4, 5, 6, 40, 63}, 400), uint8(6), uint16(10000), uint16(4099), uint16(6))
	f.Add([]byte{0xa0, 0x9c, 1, 1}, bytes.Repeat([]byte{18, 5, 126, 1, 34, 2, 2, 3, 0, 4}, 200), uint8(8), uint16(10000), uint16(777), uint16(30))
	f.Fuzz(func(t *testing.T, levels, data []byte, width uint8, rows, from, step uint16) {
		present, err := decodeRuns(nil, levels, 1, int(rows))
		if err != nil || from >= rows {
			return
		}
		p := &page{dict: &dictionaryPage{size: 256}}
		count, err := p.presence.decode(levels, int(rows))
		if want := bytes.Count(present, []byte{1}); err != nil || count != want {
			t.Fatalf("got %d values (%v), want %d", count, err, want)
		}
		codes, wantErr := decodeRuns(nil, data, int(width%9), count)
		if err := p.codes.parse(data, int(width%9), count); err != nil || wantErr != nil {
			if !errors.Is(err, wantErr) {
				t.Fatalf("got %v, want %v", err, wantErr)
			}
			return
		}
		all := codesByRow(present, codes)
		var e excerpt
		for _, r := range [][2]uint16{{from, rows}, {from / 2, from}, {0, from / 2}, {from / 3, rows}} {
			want := all[r[0]:r[1]]
			if err := e.setRange(p, int(r[0]), int(r[1])); err != nil || !slices.Equal(codesByRow(e.Present, e.Index), want) {
				t.Errorf("the rows from %d to %d are %v (%v), want %v", r[0], r[1], codesByRow(e.Present, e.Index), err, want)
			}
		}
		var selected, want []int32
		for row := int(from); row < int(rows); row += int(step) + 1 {
			selected, want = append(selected, int32(row)), append(want, all[row])
		}
		if err := e.setRows(p, selected, 0); err != nil || !slices.Equal(codesByRow(e.Present, e.Index), want) {
			t.Errorf("the rows %v are %v (%v), want %v", selected, codesByRow(e.Present, e.Index), err, want)
		}
	})
}

// codesByRow returns -1 for a null.
func codesByRow[T byte | int32](present []byte, codes []T) (byRow []int32) {
	for len(present) > 0 || len(codes) > 0 {
		if len(present) > 0 && present[0] == 0 {
			byRow = append(byRow, -1)
		} else {
			byRow, codes = append(byRow, int32(codes[0])), codes[1:]
		}
		present = present[min(1, len(present)):]
	}
	return byRow
}
