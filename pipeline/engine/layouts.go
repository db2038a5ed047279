package engine

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/runink/runink/internal/deadletter"
	"github.com/runink/runink/sdk/frame"
)

// fielded is a file of text whose records have their values by position.
type fielded interface {
	Separator() byte
	Fields() (n int, index []int)
}

// layouts has the layout of each file that rows of this slice came from, for their dead letters.
type layouts struct {
	mu sync.Mutex
	of map[string][]fileLayout // by source, in the order of the offsets
}

type fileLayout struct {
	base   int64 // the offset of the file's first byte
	layout deadletter.Layout
}

func searchLayouts(all []fileLayout, offset int64) (at int, found bool) {
	return slices.BinarySearchFunc(all, offset, func(f fileLayout, offset int64) int { return cmp.Compare(f.base, offset) })
}

func (l *layouts) add(source string, f fileLayout) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil {
		l.of = map[string][]fileLayout{}
	}
	if at, found := searchLayouts(l.of[source], f.base); found {
		l.of[source][at] = f // the file before it had no bytes
	} else {
		l.of[source] = slices.Insert(l.of[source], at, f)
	}
}

// find returns the file that has an offset, and the offset of the next one. The layout is empty if none is known.
func (l *layouts) find(source string, offset int64) (f fileLayout, end int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.of[source]
	next, _ := searchLayouts(all, offset+1)
	if f.base, end = math.MinInt64, math.MaxInt64; next > 0 {
		f = all[next-1]
	}
	if next < len(all) {
		end = all[next].base
	}
	return f, end
}

// sentLayouts returns the layouts that frames with original bytes carry, or nil. A plan of version 1 may have a slice on a
// node of the first release, which would refuse such frames.
func (r *Run) sentLayouts() *layouts {
	if r.job.Plan.Version < 2 {
		return nil
	}
	return &r.layouts
}

// appendColumn appends a column of strings to a frame. A row of another file than the row before has the file's base and
// layout there, and other rows have nothing.
func (l *layouts) appendColumn(f []byte, source string, offsets []int64) []byte {
	var data []byte
	var file fileLayout
	var end int64
	for _, offset := range offsets {
		had := len(data)
		if offset < file.base || offset >= end {
			if file, end = l.find(source, offset); file.layout != "" {
				data = append(frame.AppendU64(data, uint64(file.base)), file.layout...)
			}
		}
		f = frame.AppendU32(f, uint32(len(data)-had))
	}
	return append(f, data...)
}

// readColumn takes over what appendColumn wrote.
func (l *layouts) readColumn(cols *frame.Cols, source string) {
	lens, data := cols.Strings()
	for row := 0; len(data) > 0; row++ {
		n := frame.Len(lens, row)
		if n > 8 {
			l.add(source, fileLayout{int64(frame.U64(data, 0)), deadletter.Layout(data[8:n])})
		}
		data = data[n:]
	}
}
