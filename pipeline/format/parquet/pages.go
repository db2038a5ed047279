package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/parquet-go/parquet-go"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// page is one whose memory is used again.
type page struct {
	columns.Page
	buf  *[]byte // what the values lie in, nil where they are a dictionary's
	uses int     // parts that will read it and have not
}

// chunk is one column of a row group. Its pages are read in order, by whoever needs them first.
type chunk struct {
	name     string
	kind     *kind
	typ      parquet.Type
	optional bool
	lists    *lists  // nil where a row is one value
	nested   *nested // of structs and maps, which have no pages of their own
	rows     int
	size     int // rows of a part

	mu      sync.Mutex
	stored  *stored
	held    []*page         // in order
	read    int             // rows
	words   *columns.Values // the dictionary
	wordsIn *[]byte         // what it lies in
	known   int             // its values
}

// take returns the pages with the rows [from, to), which must be given back.
func (c *chunk) take(from, to int) (list []*page, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() {
		if p := recover(); p != nil { // the library met what no writer makes
			err = damaged(c.what(), fmt.Errorf("%v", p))
		}
	}()
	for c.read < to {
		if err := c.next(); err != nil {
			return nil, damaged(c.what(), err)
		}
	}
	for _, p := range c.held {
		if p.From < to && p.To > from {
			list = append(list, p)
		}
	}
	return list, nil
}

func (c *chunk) what() string { return fmt.Sprintf("column %q", c.name) }

// next reads one more page.
func (c *chunk) next() error {
	if c.nested != nil {
		return c.nextNested()
	}
	levels := 0
	if c.lists != nil {
		levels = 2
	} else if c.optional {
		levels = 1
	}
	raw, err := c.stored.next(levels)
	if err != nil {
		return err
	}
	if raw.rows < 0 {
		c.known = int(raw.head.DictionaryPageHeader.V.NumValues)
		c.words, c.wordsIn, err = c.decode(raw, pqformat.Plain, c.known)
		return err
	}
	if c.lists != nil {
		return c.nextLists(raw)
	}
	if raw.rows == 0 {
		c.stored.put(raw.buf)
		return nil
	}
	p := &page{Page: columns.Page{From: c.read, To: c.read + raw.rows}}
	count := raw.rows
	if c.optional && len(raw.levels) > 0 && !allThere(raw.levels, raw.rows) {
		there, err := runs(make([]byte, 0, raw.rows), raw.levels, 1, raw.rows)
		if err != nil {
			return fmt.Errorf("null rows: %w", err)
		}
		if count = bytes.Count(there, []byte{1}); count < raw.rows {
			p.There = there
		}
	}
	if p.Values, p.Index, p.buf, err = c.valuesOf(raw, count); err != nil {
		return err
	}
	c.hold(p)
	return nil
}

// hold keeps a page for the parts that have rows in it.
func (c *chunk) hold(p *page) {
	p.uses = (p.To-1)/c.size - p.From/c.size + 1
	c.read = p.To
	c.held = append(c.held, p)
}

// oldDictionary is how files of version 1 call an index into the dictionary.
const oldDictionary = pqformat.Encoding(2)

// valuesOf returns the values of a page that are not null: they are the page's own, or those of the
// dictionary that index says. buf is what they lie in.
func (c *chunk) valuesOf(raw *storedPage, count int) (v *columns.Values, index []int32, buf *[]byte, err error) {
	how := raw.head.DataPageHeader.V.Encoding
	if raw.head.Type == pqformat.DataPageV2 {
		how = raw.head.DataPageHeaderV2.V.Encoding
	}
	switch {
	case how == pqformat.RLEDictionary || how == oldDictionary:
		v = c.words
		index, err = c.indexes(raw.data, count)
		c.stored.put(raw.buf)
	case how == pqformat.RLE && c.typ.Kind() == parquet.Boolean:
		v, err = flags(raw.data, count)
		c.stored.put(raw.buf)
	default:
		v, buf, err = c.decode(raw, how, count)
	}
	return v, index, buf, err
}

// decode makes the values of a page that holds them itself, and returns the buffer that they lie in.
func (c *chunk) decode(raw *storedPage, how pqformat.Encoding, count int) (*columns.Values, *[]byte, error) {
	fits := count >= 0 && count <= 8*len(raw.data)
	switch how {
	case pqformat.DeltaBinaryPacked, pqformat.DeltaByteArray, pqformat.DeltaLengthByteArray:
		fits = deltas(raw.data) == uint64(count)
	}
	if !fits {
		return nil, nil, fmt.Errorf("a page does not have its %d values", count)
	}
	enc, buf, to := parquet.LookupEncoding(how), raw.buf, raw.data
	if !enc.CanDecodeInPlace() {
		buf = c.stored.get(min(c.typ.EstimateDecodeSize(count, raw.data, enc), maxPage))
		to = *buf
	}
	var ends []uint32
	if c.typ.Kind() == parquet.ByteArray {
		ends = make([]uint32, count+1)
	}
	var err error
	in := c.typ.NewValues(to, ends)
	if how == pqformat.DeltaBinaryPacked && c.typ.Kind() == parquet.Int32 {
		in, err = narrowDeltas(to, raw.data)
	} else if how != pqformat.Plain || c.typ.Kind() != parquet.Int64 && c.typ.Kind() != parquet.Double { // those are as they are stored
		in, err = c.typ.Decode(in, raw.data, enc)
	}
	if err != nil {
		return nil, nil, err
	}
	if buf != raw.buf {
		c.stored.put(raw.buf)
	}
	v := c.stores().load(in, count)
	if v.Len() < count {
		return nil, nil, fmt.Errorf("a page has %d of its %d values", v.Len(), count)
	}
	return &v, buf, nil
}

// stores returns what the column has in its pages: the elements of lists.
func (c *chunk) stores() *kind {
	if c.lists != nil {
		return c.lists.of
	}
	return c.kind
}

// indexes reads which values of the dictionary the rows have.
func (c *chunk) indexes(data []byte, count int) ([]int32, error) {
	if count == 0 {
		return []int32{}, nil
	}
	if len(data) == 0 || c.words == nil {
		return nil, errors.New("no dictionary")
	}
	room, _ := slots.Get().(*[]int32)
	if room == nil || cap(*room) < count {
		room = new(make([]int32, 0, count))
	}
	index, err := runs((*room)[:0], data[1:], int(data[0]), count)
	if err != nil {
		return nil, fmt.Errorf("indexes of the dictionary: %w", err)
	}
	if !within(index, c.known) {
		return nil, fmt.Errorf("a value beyond a dictionary of %d", c.known)
	}
	return index, nil
}

// within reports whether all indexes are from 0 to n-1. It adds to two at once what sets the highest bit of one that is too great.
func within(index []int32, n int) bool {
	const tops = 1<<63 | 1<<31
	more, found := uint64(1<<31-n)*(1<<32+1), uint64(0)
	blocks := vector.Cast[[4]uint64](index)
	for i := range blocks {
		b := &blocks[i]
		found |= b[0] | b[1] | b[2] | b[3] | (b[0] + more) | (b[1] + more) | (b[2] + more) | (b[3] + more)
	}
	return found&tops == 0 && !slices.ContainsFunc(index[8*len(blocks):], func(i int32) bool { return i < 0 || int(i) >= n })
}

// flags reads truth values that are written in runs, behind the length of those.
func flags(data []byte, count int) (*columns.Values, error) {
	list, err := runs(make([]byte, 0, count), data[min(4, len(data)):], 1, count)
	v := &columns.Values{N: make([]uint64, len(list))}
	for i, x := range list {
		v.N[i] = uint64(x)
	}
	return v, err
}

// give gives pages back. With the last one the column is done.
func (c *chunk) give(list []*page) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range list {
		if p.uses--; p.uses == 0 {
			if p.buf != nil {
				c.stored.put(p.buf)
			}
			if index := p.Index; index != nil {
				slots.Put(&index) // its own variable: a pointer into the page would keep that
			}
		}
	}
	for len(c.held) > 0 && c.held[0].uses == 0 {
		c.held[0] = nil
		c.held = c.held[1:]
	}
	if len(c.held) == 0 && c.read >= c.rows {
		if c.wordsIn != nil {
			c.stored.put(c.wordsIn)
		}
		c.words, c.wordsIn = nil, nil
	}
}
