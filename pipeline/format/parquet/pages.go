package parquet

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/parquet-go/parquet-go"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/pipeline/vector"
)

// page is a decompressed page whose memory is returned to a pool after use. Its rows are decoded as excerpts.
type page struct {
	columns.Page // without Index; only assembled nested values have Present
	presence     presence

	// The values are indexes of dict, or 4-byte values, or else in Values.
	dict   *dictionaryPage
	codes  codeRuns
	narrow narrowValues

	buf  *[]byte // buffer that backs the values
	tree *columns.Tree
	work *parallel.Task
	refs int // number of parts that have yet to finish reading the page
}

var idlePages = sync.Pool{New: func() any { return &page{} }}

// chunk is one column of a row group. Its pages are decompressed in order, each by the first worker that needs it.
type chunk struct {
	name     string
	kind     *kind
	typ      parquet.Type
	optional bool
	late     bool             // the pages are read only if a step needs their values
	nested   *nestedAssembler // set for lists, structs and maps, whose pages belong to their leaf columns
	rows     int
	partRows int // rows per part

	mu       parallel.Mutex
	work     *parallel.Task // of the last page, which any worker may be the first to need
	pages    *pageReader
	err      error   // why no more pages can be read
	held     []*page // pages that are still needed, in row order
	rowsRead int     // number of rows read so far
	dict     *dictionaryPage
	released []bool // by part; it ends with the last part that has been released
}

// acquire returns the pages that contain the rows [from, to). They stay valid until release.
func (c *chunk) acquire(from, to int) (list []*page, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() {
		if p := recover(); p != nil { // parquet-go panics on malformed input
			c.err = corruptError(c.describe(), fmt.Errorf("%v", p))
			err = c.err
		}
	}()
	for c.err == nil && c.rowsRead < to {
		if err := c.next(); err != nil {
			c.err = corruptError(c.describe(), err)
		}
	}
	if c.rowsRead < to {
		return nil, c.err
	}
	for _, p := range c.held {
		if p.From < to && p.To > from {
			p.work.Need()
			list = append(list, p)
		}
	}
	return list, nil
}

func (c *chunk) describe() string { return fmt.Sprintf("column %q", c.name) }

// next reads one more page.
func (c *chunk) next() error {
	previous := c.work
	c.work = parallel.Lazy()
	c.work.Enter()
	defer c.work.Leave()
	previous.Need()
	if c.nested != nil {
		return c.nextNested()
	}
	raw, err := c.pages.next()
	if err != nil {
		return err
	}
	if raw.rows == 0 || raw.rows > 0 && c.openParts(c.rowsRead, c.rowsRead+raw.rows) == 0 {
		c.rowsRead += raw.rows
		return nil
	}
	if err := c.pages.load(raw, vector.Bit(c.optional)); err != nil {
		return err
	}
	if raw.rows < 0 {
		return c.setDictionary(raw)
	}
	p := idlePages.Get().(*page)
	p.From, p.To = c.rowsRead, c.rowsRead+raw.rows
	var levels []byte
	if c.optional {
		levels = raw.defLevels
	}
	count, err := p.presence.decode(levels, raw.rows)
	if err != nil {
		return fmt.Errorf("definition levels: %w", err)
	}
	if err := c.readValues(p, raw, count); err != nil {
		return err
	}
	c.hold(p)
	return nil
}

// openParts returns the number of parts that have rows in [from, to) and have not been released.
func (c *chunk) openParts(from, to int) (n int) {
	for part := from / c.partRows; part <= (to-1)/c.partRows; part++ {
		n += vector.Bit(part >= len(c.released) || !c.released[part])
	}
	return n
}

// hold keeps a page until it has been released by every part that has rows in it.
func (c *chunk) hold(p *page) {
	if c.rowsRead, p.refs = p.To, c.openParts(p.From, p.To); p.refs > 0 {
		p.work, c.held = c.work, append(c.held, p)
	} else {
		c.free(p)
	}
}

// plainDictionary is PLAIN_DICTIONARY, the name that version 1 files use for dictionary encoding.
const plainDictionary = pqformat.Encoding(2)

// readValues decodes the non-null values of a page, unless an excerpt can decode its own.
func (c *chunk) readValues(p *page, raw *rawPage, count int) (err error) {
	valueEncoding := raw.head.DataPageHeader.V.Encoding
	if raw.head.Type == pqformat.DataPageV2 {
		valueEncoding = raw.head.DataPageHeaderV2.V.Encoding
	}
	switch narrow := c.kind.narrowValues(raw.data, count); {
	case valueEncoding == pqformat.RLEDictionary || valueEncoding == plainDictionary:
		p.buf = raw.buf
		err = c.readCodes(p, raw.data, count)
	case valueEncoding == pqformat.Plain && narrow.isSet():
		p.buf = raw.buf
		p.narrow = narrow
	case valueEncoding == pqformat.RLE && c.typ.Kind() == parquet.Boolean:
		p.Values, err = decodeBools(raw.data, count)
		putBuffer(raw.buf)
	default:
		p.Values, p.buf, err = c.decode(raw, valueEncoding, count)
	}
	return err
}

// decode decodes a page that is not dictionary-encoded. It returns the values and the buffer that backs them.
func (c *chunk) decode(raw *rawPage, valueEncoding pqformat.Encoding, count int) (*columns.Values, *[]byte, error) {
	fits := count >= 0 && count <= 8*len(raw.data)
	switch valueEncoding {
	case pqformat.DeltaBinaryPacked, pqformat.DeltaByteArray, pqformat.DeltaLengthByteArray:
		fits = deltaCount(raw.data) == uint64(count)
	}
	if !fits {
		return nil, nil, fmt.Errorf("page does not contain the %d values that it declares", count)
	}
	enc, buf, dst := parquet.LookupEncoding(valueEncoding), raw.buf, raw.data
	if !enc.CanDecodeInPlace() {
		buf = getBuffer(min(c.typ.EstimateDecodeSize(count, raw.data, enc), maxPage))
		dst = *buf
	}
	var offsets []uint32
	if c.typ.Kind() == parquet.ByteArray {
		offsets = make([]uint32, count+1)
	}
	var err error
	in := c.typ.NewValues(dst, offsets)
	if valueEncoding == pqformat.DeltaBinaryPacked && c.typ.Kind() == parquet.Int32 {
		in, err = decodeDeltaInt32(dst, raw.data)
	} else if valueEncoding != pqformat.Plain || c.typ.Kind() != parquet.Int64 && c.typ.Kind() != parquet.Double { // plain 64-bit values need no decoding
		in, err = c.typ.Decode(in, raw.data, enc)
	}
	if err != nil {
		return nil, nil, err
	}
	if buf != raw.buf {
		putBuffer(raw.buf)
	}
	v := c.kind.load(in, count)
	if v.Len() < count {
		return nil, nil, fmt.Errorf("page contains only %d of its %d values", v.Len(), count)
	}
	return &v, buf, nil
}

func (c *chunk) readCodes(p *page, data []byte, count int) error {
	if count == 0 {
		p.dict = cmp.Or(c.dict, &dictionaryPage{})
		return nil
	}
	if len(data) == 0 || c.dict == nil {
		return errors.New("missing dictionary")
	}
	p.dict = c.dict
	if err := p.codes.parse(data[1:], int(data[0]), count); err != nil {
		return fmt.Errorf("dictionary indexes: %w", err)
	}
	return nil
}

// decodeBools decodes run-length encoded booleans, which are preceded by a 4-byte length.
func decodeBools(data []byte, count int) (*columns.Values, error) {
	list, err := decodeRuns(make([]byte, 0, count), data[min(4, len(data)):], 1, count)
	v := &columns.Values{N: make([]uint64, len(list))}
	for i, x := range list {
		v.N[i] = uint64(x)
	}
	return v, err
}

// release records that the part with the rows [from, to) is finished, whether or not it has called acquire. After the
// chunk's last page it also releases the dictionary.
func (c *chunk) release(from, to int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	part := from / c.partRows
	c.released = vector.Grown(c.released, max(len(c.released), part+1))
	c.released[part] = true
	c.held = slices.DeleteFunc(c.held, func(p *page) bool {
		if p.refs -= vector.Bit(p.From < to && p.To > from); p.refs > 0 {
			return false
		}
		c.free(p)
		return true
	})
	if len(c.held) == 0 && c.rowsRead >= c.rows && c.dict != nil {
		c.dict.free()
		c.dict = nil
	}
}

// free makes the memory of a page available for reuse.
func (c *chunk) free(p *page) {
	if p.buf != nil {
		putBuffer(p.buf)
	}
	if p.tree != nil {
		select {
		case c.nested.column.idleTrees <- p.tree:
		default:
		}
	}
	clear(p.codes.marks)
	*p = page{presence: presence{p.presence.words[:0], p.presence.ranks}, codes: codeRuns{marks: p.codes.marks[:0]}}
	idlePages.Put(p)
}
