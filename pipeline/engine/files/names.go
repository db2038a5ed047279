package files

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/runink/runink/internal/mapsx"
)

// NameTable maps the row offsets of multi-file sources to files and offsets within them.
type NameTable struct {
	mu       sync.Mutex
	bySource map[string][]startedSplit // sorted by base
}

type startedSplit struct {
	base int64
	name string
}

// add records that a file starts at base, and that the files that were known to start there or later have ended.
func (f *NameTable) add(source string, base int64, split Split) {
	if split.Name != "" {
		f.insert(source, startedSplit{base, split.DisplayName}, true)
	}
}

func (f *NameTable) insert(source string, file startedSplit, last bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	mapsx.Init(&f.bySource)
	switch at, found := f.search(source, file.base); {
	case last:
		f.bySource[source] = append(f.bySource[source][:at], file)
	case !found:
		f.bySource[source] = slices.Insert(f.bySource[source], at, file)
	}
}

func (f *NameTable) search(source string, offset int64) (at int, found bool) {
	return slices.BinarySearchFunc(f.bySource[source], offset, func(s startedSplit, offset int64) int { return cmp.Compare(s.base, offset) })
}

func (f *NameTable) forget(source string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.bySource, source)
}

// Add records a file that another slice has read.
func (f *NameTable) Add(source string, base int64, name string) {
	f.insert(source, startedSplit{base, name}, false)
}

// Find returns the file that contains offset, and the offset within that file. The name is empty if the source has
// only one file.
func (f *NameTable) Find(source string, offset int64) (name string, at int64) {
	name, base, _ := f.Span(source, offset)
	return name, offset - base
}

// Span is like Find, but returns the offset at which the file starts, and that at which the next known file starts.
func (f *NameTable) Span(source string, offset int64) (name string, base, end int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := f.bySource[source]
	after, _ := f.search(source, offset+1)
	if end = math.MaxInt64; after < len(all) {
		end = all[after].base
	}
	if after == 0 {
		return "", 0, end
	}
	return all[after-1].name, all[after-1].base, end
}
