package window

import (
	"context"
	"errors"
	"slices"

	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// The functions reach all data that grows with a key through the types in this file. If the rows fit in memory, each of
// them is a single page. Otherwise they keep their pages in a spill.Store, and cache a few. The functions do the same
// operations in the same order in both cases, so even sums of floats are equal.

// computePages implements operator.GroupStep.ComputePages.
func (w *window) computePages(ctx context.Context, rows *spill.Pages, ends []int32) (columns []*spill.Pages, err error) {
	const op = "compute a window on disk"
	t, shared := w.newTask(), spill.NewStore(w.Account, op)
	t.ctx, t.len, t.ends, t.store = ctx, rows.Len, ends, spill.NewStore(w.Account, op)
	defer func() { err = errors.Join(err, t.store.Close(), shared.Close()) }()
	defer catchPageError(&err)
	t.ties = runs{of: &numbers{pager: &arrayPager{ctx: ctx, store: shared}}, starts: &numbers{pager: &arrayPager{ctx: ctx, store: shared}}}
	t.evaluatePages(rows, shared)
	for _, f := range w.functions {
		out := &results{of: f, len: t.len, page: &vector.Vector{}, pages: &spill.Pages{Store: rows.Store}}
		must(t.compute(f, out))
		out.flush()
		must(out.pages.Flush())
		must(t.store.Close())
		columns = append(columns, out.pages)
	}
	return columns, nil
}

// evaluatePages fills the task's columns.
func (t *task) evaluatePages(rows *spill.Pages, store *spill.Store) {
	var (
		buf     spill.Buffer
		columns []*column
	)
	add := func(c *column, v *vector.Vector) {
		if c.pager == nil {
			*c, columns = *newColumn(t.ctx, store), append(columns, c)
		}
		c.append(v)
	}
	for number := range rows.Count() {
		b, err := rows.Get(&buf, number)
		must(err)
		must(t.evaluate(b, add))
		must(context.Cause(t.ctx))
	}
	for _, c := range columns {
		c.seal()
	}
}

// pageError is the panic for a page that cannot be read or written. Any access to a row may load a page, and an error
// result would slow down the rows that are in memory.
type pageError struct{ err error }

func must(err error) {
	if err != nil {
		panic(pageError{err})
	}
}

func catchPageError(err *error) {
	switch v := recover().(type) {
	case nil:
	case pageError:
		*err = v.err
	default:
		panic(v)
	}
}

// cachedPage is a page that has been read from a store.
type cachedPage struct {
	number int // -1 if it is unused
	buf    spill.Buffer
	stored *vector.Vector // nil if the store does not have the page
	words  []int64        // of an array: a copy of stored, which may have been changed
}

// pageCache holds the most recently used pages first.
type pageCache []*cachedPage

// use returns the entry of a page, or else an entry that the caller must refill.
func (c *pageCache) use(number, capacity int) *cachedPage {
	if len(*c) > 0 && (*c)[0].number == number {
		return (*c)[0]
	}
	i := slices.IndexFunc(*c, func(p *cachedPage) bool { return p.number == number })
	if i < 0 && len(*c) < capacity {
		*c = append(*c, &cachedPage{number: -1})
	}
	if i < 0 {
		i = len(*c) - 1
	}
	p := (*c)[i]
	copy((*c)[1:], (*c)[:i])
	(*c)[0] = p
	return p
}

// Each end of each span of a frame needs a few pages of a column. A segment tree needs two pages for each level.
const (
	cachedColumnPages = 16
	cachedArrayPages  = 32
)

// array is a sequence of values without pointers. It grows as needed.
type array[T any] struct {
	all   []T // the values, unless there is a pager
	pager *arrayPager
}

type numbers = array[int32]

type arrayPager struct {
	ctx    context.Context
	store  *spill.Store
	blocks []spill.Block
	cache  pageCache
}

// newArray returns an array for the task's current function.
func newArray[T any](t *task) *array[T] {
	if t.store == nil {
		return &array[T]{}
	}
	return &array[T]{pager: &arrayPager{ctx: t.ctx, store: t.store}}
}

// get and set are small enough to be inlined.
func (a *array[T]) get(i int) T {
	if i < len(a.all) {
		return a.all[i]
	}
	return *a.locate(i)
}

func (a *array[T]) set(i int, x T) {
	if i < len(a.all) {
		a.all[i] = x
	} else {
		*a.locate(i) = x
	}
}

// locate returns the place of a value that is not in a.all.
//
//go:noinline
func (a *array[T]) locate(i int) *T { return &a.in(page{i, i + 1})[0] }

// in returns the values of a page, for reading and writing. They are valid until a few other pages have been used.
func (a *array[T]) in(p page) []T {
	if a.pager == nil {
		if p.end > len(a.all) {
			a.all = vector.Grown(a.all, max(p.end, 2*len(a.all)))
		}
		return a.all[p.first:p.end]
	}
	number := p.first / spill.PageRows
	cached := a.pager.cache.use(number, cachedArrayPages)
	if cached.words == nil {
		cached.words = vector.Cast[int64](make([]T, spill.PageRows))
	}
	if cached.number != number {
		a.pager.replace(cached, number)
	}
	return vector.Cast[T](cached.words)[p.first%spill.PageRows:][:p.end-p.first]
}

// replace stores a cached page if it has changed, and reads another page in its place.
func (a *arrayPager) replace(p *cachedPage, number int) {
	must(context.Cause(a.ctx))
	if p.number >= 0 && (p.stored == nil || !slices.Equal(p.words, p.stored.N)) {
		block, err := a.store.Put(&p.buf, &vector.Batch{Cols: []*vector.Vector{{Kind: vector.Int, N: p.words}}, Len: len(p.words)}, nil)
		must(err)
		a.store.Free(a.blocks[p.number : p.number+1])
		a.blocks[p.number] = block
	}
	p.number, p.stored = number, nil
	if number >= len(a.blocks) {
		a.blocks = vector.Grown(a.blocks, number+1)
	}
	if a.blocks[number].Rows == 0 {
		return
	}
	b, err := a.store.Get(&p.buf, a.blocks[number])
	must(err)
	p.stored = b.Cols[0]
	copy(p.words, p.stored.N)
}

// column is a sequence of values, usually one for each row.
type column struct {
	page  *vector.Vector
	first int
	pager *columnPager // nil if page has all values
}

type columnPager struct {
	ctx   context.Context
	pages spill.Pages
	cache pageCache
	kind  vector.Kind
}

// newColumn returns an empty column. It is in memory if store is nil.
func newColumn(ctx context.Context, store *spill.Store) *column {
	c := &column{page: &vector.Vector{}}
	if store != nil {
		c.pager = &columnPager{ctx: ctx, pages: spill.Pages{Store: store}}
	}
	return c
}

// append adds values to a result of newColumn. The column cannot be read until seal is called.
func (c *column) append(v *vector.Vector) {
	if c.pager == nil {
		c.page.Append(v, nil)
		return
	}
	c.pager.kind = v.Kind
	must(c.pager.pages.Append(&vector.Batch{Cols: []*vector.Vector{v}, Len: v.Len()}))
}

func (c *column) seal() {
	if c.pager != nil {
		must(c.pager.pages.Flush())
	}
}

// at returns the page that has a value, and the value's index in it. The page is valid until a few other pages have
// been used.
func (c *column) at(i int) (*vector.Vector, int) {
	if uint(i-c.first) >= uint(len(c.page.N)) {
		c.turn(i)
	}
	return c.page, i - c.first
}

// in returns the values of a page.
func (c *column) in(p page) *vector.Vector {
	v, _ := c.at(p.first)
	return v
}

func (c *column) turn(i int) {
	number := i / spill.PageRows
	p := c.pager.cache.use(number, cachedColumnPages)
	if p.number != number {
		must(context.Cause(c.pager.ctx))
		b, err := c.pager.pages.Get(&p.buf, number)
		must(err)
		p.number, p.stored = number, b.Cols[0]
	}
	c.page, c.first = p.stored, number*spill.PageRows
}

func (c *column) isNull(i int) bool {
	v, k := c.at(i)
	return v.IsNull(k)
}

// compare compares two of the values.
func (c *column) compare(i, j int, descending bool) int {
	x, i := c.at(i)
	y, j := c.at(j)
	return vector.CompareValues(x, i, y, j, descending)
}

// gather sets dst to the values at the given indexes. A negative index gives a null.
func (c *column) gather(dst *vector.Vector, indexes []int32) {
	if c.pager == nil {
		dst.PickOrNull(c.page, indexes)
		return
	}
	dst.Reset(c.pager.kind, len(indexes))
	for i, index := range indexes {
		if index < 0 {
			dst.SetNull(i)
			continue
		}
		v, k := c.at(int(index))
		dst.Set(i, v, k)
	}
}

// results receives the result of a function for each row, in ascending order.
type results struct {
	of    *function
	len   int
	page  *vector.Vector
	first int
	pages *spill.Pages // nil if page has all rows
}

// at returns the vector and the index that receive a row's result.
func (r *results) at(row int) (*vector.Vector, int) {
	if row-r.first >= len(r.page.N) {
		r.turn()
	}
	return r.page, row - r.first
}

// in returns the vector that receives the results of a page.
func (r *results) in(p page) *vector.Vector {
	v, _ := r.at(p.first)
	return v
}

func (r *results) turn() {
	r.flush()
	r.first = r.pages.Len
	r.page.Reset(vector.TypeOf(r.of.field.Type).Kind, min(spill.PageRows, r.len-r.first))
}

func (r *results) flush() {
	if r.page.Len() > 0 {
		must(r.of.finish(r.page))
		must(r.pages.Append(&vector.Batch{Cols: []*vector.Vector{r.page}, Len: r.page.Len()}))
	}
}

// gather sets each row's result to the value at the row's index.
func (t *task) gather(out *results, values *column, indexes *numbers) {
	for p := range t.pages {
		values.gather(out.in(p), indexes.in(p))
	}
}
