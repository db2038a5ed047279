package spill

import (
	"sync"

	"github.com/runink/runink/pipeline/vector"
)

const (
	// Fanout is the number of partitions.
	Fanout     = 1 << fanoutBits
	fanoutBits = 6
	// MaxDepth bounds how often a partition is divided again: one key alone may be more than the memory.
	MaxDepth = 4
)

// Partitions divide rows by a hash of their keys. Several workers may add rows at once.
type Partitions struct {
	Store *Store
	// Depth is how often the rows were divided before. Each depth divides by other bits.
	Depth int

	mu sync.Mutex
	Of [Fanout][]Block
}

// Scatter is what one worker needs to add rows to Partitions.
type Scatter struct {
	buf   Buffer
	parts []uint8
	rows  []int32
}

// scatterBytes is how much is divided at once. Each partition reads some rows of all of it, so it has to stay in the cache.
const scatterBytes = 2 << 20

// Add writes blocks to each partition, so the batch should not be small.
func (p *Partitions) Add(s *Scatter, b *vector.Batch, hashes []uint64) error {
	pieces := int(b.Size()/scatterBytes) + 1
	for i := range pieces {
		from, to := i*b.Len/pieces, (i+1)*b.Len/pieces
		if err := p.add(s, b, from, hashes[from:to]); err != nil {
			return err
		}
	}
	return nil
}

func (p *Partitions) add(s *Scatter, b *vector.Batch, first int, hashes []uint64) error {
	const golden = 0x9e3779b97f4a7c15 // Hash tables use the upper bits of a hash as it is.
	var ends [Fanout + 1]int32
	s.parts, s.rows = vector.Sized(s.parts, len(hashes)), vector.Sized(s.rows, len(hashes))
	for i, h := range hashes {
		part := uint8(h * golden << (fanoutBits * p.Depth) >> (64 - fanoutBits))
		s.parts[i] = part
		ends[part+1]++
	}
	for i := range Fanout {
		ends[i+1] += ends[i]
	}
	for i, part := range s.parts {
		s.rows[ends[part]] = int32(first + i)
		ends[part]++
	}
	from := int32(0)
	for part, to := range ends[:Fanout] {
		if to == from {
			continue
		}
		block, err := p.Store.Put(&s.buf, b, s.rows[from:to])
		if err != nil {
			return err
		}
		p.mu.Lock()
		p.Of[part] = append(p.Of[part], block)
		p.mu.Unlock()
		from = to
	}
	return nil
}

// PartitionWriter collects the rows of one worker until they are enough for Partitions.Add.
type PartitionWriter struct {
	To   *Partitions
	Keys []int // columns

	rows    vector.Batch
	probe   vector.Probe
	scatter Scatter
}

// Add takes some rows of a batch; nil stands for all.
func (w *PartitionWriter) Add(b *vector.Batch, rows []int32) error {
	if w.rows.Append(b, rows); w.rows.Size() < w.To.Store.account.Work()/4 {
		return nil
	}
	return w.Flush()
}

// Flush writes what is left.
func (w *PartitionWriter) Flush() error {
	if w.rows.Len == 0 {
		return nil
	}
	defer w.rows.Clear()
	return w.To.Add(&w.scatter, &w.rows, w.probe.Hash(w.rows.Columns(nil, w.Keys), w.rows.Len))
}

// Divide returns a copy of the rows of some blocks in partitions of the next depth.
func (p *Partitions) Divide(blocks []Block, keys []int) (*Partitions, error) {
	w := PartitionWriter{To: &Partitions{Store: p.Store, Depth: p.Depth + 1}, Keys: keys}
	if err := p.Store.Each(&Buffer{}, blocks, func(b *vector.Batch) error { return w.Add(b, nil) }); err != nil {
		return nil, err
	}
	return w.To, w.Flush()
}
