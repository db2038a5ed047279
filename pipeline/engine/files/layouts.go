package files

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/runink/runink/internal/data/deadletter"
	"github.com/runink/runink/internal/mapsx"
)

// DelimitedTable is a text file whose records have positional fields.
type DelimitedTable interface {
	Separator() byte
	Fields() (n int, index []int)
}

// LayoutTable holds the layout of each file that this slice's rows came from. Dead letters include the layout.
type LayoutTable struct {
	mu       sync.Mutex
	bySource map[string][]FileLayout // by source, sorted by offset
}

// FileLayout is the layout of one file of a source.
type FileLayout struct {
	Base   int64 // offset of the file's first byte
	Layout deadletter.Layout
}

func searchLayouts(all []FileLayout, offset int64) (at int, found bool) {
	return slices.BinarySearchFunc(all, offset, func(f FileLayout, offset int64) int { return cmp.Compare(f.Base, offset) })
}

// Add records the layout of a file.
func (l *LayoutTable) Add(source string, f FileLayout) {
	l.mu.Lock()
	defer l.mu.Unlock()
	mapsx.Init(&l.bySource)
	if at, found := searchLayouts(l.bySource[source], f.Base); found {
		l.bySource[source][at] = f // the previous file was empty
	} else {
		l.bySource[source] = slices.Insert(l.bySource[source], at, f)
	}
}

// Find returns the file that contains offset, and the offset at which the next file starts. The layout is empty if
// it is unknown.
func (l *LayoutTable) Find(source string, offset int64) (f FileLayout, end int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.bySource[source]
	next, _ := searchLayouts(all, offset+1)
	f.Base, end = math.MinInt64, math.MaxInt64
	if next > 0 {
		f = all[next-1]
	}
	if next < len(all) {
		end = all[next].Base
	}
	return f, end
}
