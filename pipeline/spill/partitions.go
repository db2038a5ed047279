package spill

import (
	"sync"

	"github.com/runink/runink/pipeline/vector"
)

const (
	// Fanout is the number of partitions.
	Fanout     = 1 << fanoutBits
	fanoutBits = 6
	// MaxDepth limits recursive repartitioning, because the rows of a single key may not fit in memory.
	MaxDepth = 4
)

// Partitions distributes rows by the hash of their keys. Workers may add rows concurrently.
type Partitions struct {
	Store *Store
	// Depth is the number of times the rows have been partitioned before. Each depth uses different hash bits.
	Depth int

	mu     sync.Mutex
	Blocks [Fanout][]Block
}

// Scatter is one worker's scratch memory for Partitions.Add.
type Scatter struct {
	buf   Buffer
	parts []uint8
	rows  []int32
}

// golden remixes a hash, because hash tables use its upper bits directly. Its product with goldenInverse is 1.
const golden, goldenInverse = 0x9e3779b97f4a7c15, 0xf1de83e19937733d

// HashFor returns a hash that sends a row to the given partition, at depth 0.
func HashFor(partition int) uint64 { return uint64(partition) << (64 - fanoutBits) * goldenInverse }

// scatterBytes is the amount of data partitioned at a time. The data has to fit in the CPU cache, because the rows
// of each partition are scattered throughout it.
const scatterBytes = 2 << 20

// Add distributes the rows of b by their hashes. Each call writes at least one block to every partition that
// receives rows, so b should not be small.
func (p *Partitions) Add(s *Scatter, b *vector.Batch, hashes []uint64) error {
	chunks := int(b.Size()/scatterBytes) + 1
	for i := range chunks {
		from, to := i*b.Len/chunks, (i+1)*b.Len/chunks
		if err := p.add(s, b, from, hashes[from:to]); err != nil {
			return err
		}
	}
	return nil
}

func (p *Partitions) add(s *Scatter, b *vector.Batch, first int, hashes []uint64) error {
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
		p.Blocks[part] = append(p.Blocks[part], block)
		p.mu.Unlock()
		from = to
	}
	return nil
}

// PartitionWriter buffers one worker's rows until there are enough for Partitions.Add.
type PartitionWriter struct {
	To   *Partitions
	Keys []int // key column indexes

	rows    vector.Batch
	probe   vector.Probe
	scatter Scatter
}

// Add buffers the given rows of b, or all rows if rows is nil.
func (w *PartitionWriter) Add(b *vector.Batch, rows []int32) error {
	w.rows.Append(b, rows)
	if w.rows.Size() < w.To.Store.account.WorkerBytes()/4 {
		return nil
	}
	return w.Flush()
}

// Flush writes the buffered rows to the partitions.
func (w *PartitionWriter) Flush() error {
	if w.rows.Len == 0 {
		return nil
	}
	defer w.rows.Clear()
	return w.To.Add(&w.scatter, &w.rows, w.probe.Hash(w.rows.Columns(nil, w.Keys), w.rows.Len))
}

// Repartition copies the rows of blocks into new partitions at the next depth.
func (p *Partitions) Repartition(blocks []Block, keys []int) (*Partitions, error) {
	w := PartitionWriter{To: &Partitions{Store: p.Store, Depth: p.Depth + 1}, Keys: keys}
	if err := p.Store.Each(&Buffer{}, blocks, func(b *vector.Batch) error { return w.Add(b, nil) }); err != nil {
		return nil, err
	}
	return w.To, w.Flush()
}
