package parquet

import (
	"sync"

	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// dictionaryPage holds the values that the codes of a chunk refer to. Workers may use it concurrently.
//
// Values of 4 bytes stay as they are until a step needs all of them. After a selective join, a chunk has far more
// entries than rows to decode.
type dictionaryPage struct {
	size    int
	narrow  narrowValues
	decoded *columns.Values // unless narrow is set
	entries columns.Dictionary

	widenOnce sync.Once
	widened   *columns.Values
	buffers   []*[]byte // back the values
}

func (c *chunk) setDictionary(raw *rawPage) error {
	d := &dictionaryPage{size: int(raw.head.DictionaryPageHeader.V.NumValues)}
	buf := raw.buf
	if d.narrow = c.kind.narrowValues(raw.data, d.size); !d.narrow.isSet() {
		var err error
		if d.decoded, buf, err = c.decode(raw, pqformat.Plain, d.size); err != nil {
			return err
		}
	}
	d.buffers = append(d.buffers, buf)
	c.dict = d
	return nil
}

// all returns the entries as words or strings.
func (d *dictionaryPage) all() *columns.Values {
	if !d.narrow.isSet() {
		return d.decoded
	}
	d.widenOnce.Do(d.widen)
	return d.widened
}

func (d *dictionaryPage) widen() {
	buf := getBuffer(8 * d.size)
	d.buffers = append(d.buffers, buf)
	d.widened = &columns.Values{N: vector.Cast[uint64](*buf)}
	d.narrow.widen(d.widened.N, d.narrow.values)
}

// free makes the memory available for reuse.
func (d *dictionaryPage) free() {
	for _, buf := range d.buffers {
		putBuffer(buf)
	}
}
