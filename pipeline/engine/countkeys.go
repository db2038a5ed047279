package engine

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"unsafe"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/sdk/frame"
)

// countKeys is the step that counts the different rows of a stream, for the rule duplicateValues. It counts them as its
// output and makes none.
//
// It keeps a hash of 128 bits for each row, under random seeds, so that two of 10^12 different rows are taken for equal
// with a probability below 10^-14. An aggregate would keep the rows, and took four times as long (make bench, group quality).
type countKeys struct {
	typ    Type
	fields []plan.Field
	seeds  [2]maphash.Seed
}

// CountKeys makes that step for a block of the kind plan.StepCountKeys. Its rows have no nulls.
func CountKeys(env *Env, typ Type) Aggregator {
	return &countKeys{typ, env.plan.Schemas[typ.Name()].Fields, [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}}
}

// In implements Step.
func (s *countKeys) In() Type { return s.typ }

// Out implements Step.
func (s *countKeys) Out() Type { return s.typ }

type keyHash [2]uint64

const keyHashSize = 16

func hashBytes(h []keyHash) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(h))), len(h)*keyHashSize)
}

// Partial implements Aggregator.
func (s *countKeys) Partial() Partial { return &keyHashes{countKeys: s} }

// keyHashes are those of one chunk.
type keyHashes struct {
	*countKeys
	hashes       []keyHash
	columns, key []byte
}

func (p *keyHashes) Reset() { p.hashes = p.hashes[:0] }

func (p *keyHashes) Add(b Batch) error {
	p.columns = p.typ.Encode(p.columns[:0], b)
	cols := frame.NewCols(p.columns, uint32(b.Len()))
	type column struct {
		width      int // 0: texts
		lens, data []byte
	}
	var all []column
	for _, f := range p.fields {
		if f.Nullable {
			cols.Fixed(1)
		}
		for _, width := range widthsOf(f.Type) {
			c := column{width: width}
			if width == 0 {
				c.lens, c.data = cols.Strings()
			} else {
				c.data = cols.Fixed(width)
			}
			all = append(all, c)
		}
	}
	if err := cols.Close(); err != nil {
		return errs.E(errs.Internal, "count keys", "%w", err)
	}
	for row := range b.Len() {
		key := p.key[:0]
		for i := range all {
			c := &all[i]
			n := c.width
			if n == 0 {
				n = frame.Len(c.lens, row)
				key = binary.LittleEndian.AppendUint32(key, uint32(n))
			}
			key, c.data = append(key, c.data[:n]...), c.data[n:]
		}
		p.key, p.hashes = key, append(p.hashes, keyHash{maphash.Bytes(p.seeds[0], key), maphash.Bytes(p.seeds[1], key) | 1})
	}
	return nil
}

// widthsOf returns the bytes a row of each column that package frame has for a type. 0 stands for texts.
func widthsOf(typ string) []int {
	_, list := plan.Element(typ)
	switch {
	case list || typ == "string" || typ == "json":
		return []int{0}
	case typ == "time":
		return []int{8, 4}
	case typ == "bool" || typ == "int8" || typ == "uint8":
		return []int{1}
	case typ == "int16" || typ == "uint16":
		return []int{2}
	case typ == "int32" || typ == "uint32" || typ == "float32":
		return []int{4}
	}
	return []int{8}
}

// keyBuckets divides the hashes, so that the table of one bucket fits a processor's cache for longer.
const keyBuckets = 256

// keyTotal has all hashes. Each bucket fills one page in memory, and keeps its full pages there too, or on disk.
type keyTotal struct {
	space     scratch.Space // nil: there is no disk
	memory    int64         // for full pages, and again for the table that counts
	page      int           // hashes
	held      int64
	file      scratch.File
	fileSize  int64
	byLeading [keyBuckets]keyBucket
}

type keyBucket struct {
	open   []keyHash
	full   [][]keyHash
	onDisk []int64 // offsets of pages
}

// Total implements Aggregator.
func (s *countKeys) Total(room Room) Total {
	t := &keyTotal{space: room.Scratch, memory: defaultRoom}
	if room.Memory > 0 {
		t.memory = room.Memory / 4
	}
	t.page = int(min(max(t.memory/(keyBuckets*keyHashSize), 16), 1024))
	return t
}

func (t *keyTotal) Merge(p Partial) error {
	for _, h := range p.(*keyHashes).hashes {
		b := &t.byLeading[h[0]>>56]
		if b.open = append(b.open, h); len(b.open) < t.page {
			continue
		}
		if err := t.store(b); err != nil {
			return errs.Wrap("count keys", err)
		}
	}
	return nil
}

// store puts a bucket's full page away.
func (t *keyTotal) store(b *keyBucket) (err error) {
	size := int64(t.page) * keyHashSize
	if t.space == nil || t.held+size <= t.memory {
		b.full, b.open, t.held = append(b.full, b.open), make([]keyHash, 0, t.page), t.held+size
		return nil
	}
	if t.file == nil {
		if t.file, err = t.space.New(); err != nil {
			return err
		}
	}
	_, err = t.file.WriteAt(hashBytes(b.open), t.fileSize)
	b.onDisk, b.open, t.fileSize = append(b.onDisk, t.fileSize), b.open[:0], t.fileSize+size
	return err
}

// counted is a Total whose result is a number of rows.
type counted interface{ count() (int64, error) }

// Len implements Total: one chunk carries the count.
func (t *keyTotal) Len() int { return 1 }

// Fill implements Total.
func (t *keyTotal) Fill(Batch, int, int) error { return nil }

// count returns the number of different hashes. A bucket that does not fit the memory is read several times, for a share of
// its hashes each time.
func (t *keyTotal) count() (n int64, err error) {
	var table []keyHash
	page := make([]keyHash, t.page)
	for i := range t.byLeading {
		b := &t.byLeading[i]
		hashes := uint64(len(b.open) + (len(b.full)+len(b.onDisk))*t.page)
		shares := 1 + hashes*4*keyHashSize/uint64(max(t.memory, 64<<10))
		slots := 1 << bits.Len64(2*hashes/shares) // a share of more than twice the mean does not occur
		if len(table) < slots {
			table = make([]keyHash, slots)
		}
		for share := range shares {
			clear(table[:slots])
			n += addKeys(table[:slots], b.open, share, shares)
			for _, full := range b.full {
				n += addKeys(table[:slots], full, share, shares)
			}
			for _, at := range b.onDisk {
				if _, err := t.file.ReadAt(hashBytes(page), at); err != nil {
					return 0, errs.Wrap("count keys", err)
				}
				n += addKeys(table[:slots], page, share, shares)
			}
		}
	}
	return n, nil
}

// addKeys puts a share of some hashes into a table with open addressing, and returns how many were new. No hash is zero.
func addKeys(table, hashes []keyHash, share, shares uint64) (added int64) {
	mask := uint64(len(table) - 1)
	for _, h := range hashes {
		if its, _ := bits.Mul64(h[1], shares); its != share {
			continue
		}
		at := h[0] & mask
		for table[at][1] != 0 && table[at] != h {
			at = (at + 1) & mask
		}
		if table[at][1] == 0 {
			table[at] = h
			added++
		}
	}
	return added
}

// Close gives the temporary file back.
func (t *keyTotal) Close() error {
	if t.file == nil {
		return nil
	}
	return t.file.Close()
}
