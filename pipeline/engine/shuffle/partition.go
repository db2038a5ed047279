package shuffle

import (
	"math/bits"
	"math/rand/v2"
	"sort"
	"sync"

	"github.com/runink/runink/pipeline/vector"
)

// Router sets dst[i] to the partition of row i.
type Router func(dst []int32, b *vector.Batch)

// ByHash returns a Router that sends rows with equal keys to the same partition.
func ByHash(keys []int, partitions int) Router {
	// The hash is mixed again, because the reader's hash tables and spill partitions use its bits too.
	const remix = 0xd6e8feb86659fd93
	var (
		probe   vector.Probe
		columns []*vector.Vector
	)
	return func(dst []int32, b *vector.Batch) {
		columns = b.Columns(columns[:0], keys)
		for i, hash := range probe.Hash(columns, b.Len) {
			partition, _ := bits.Mul64(hash*remix, uint64(partitions))
			dst[i] = int32(partition)
		}
	}
}

// ByRange returns a Router for the ranges between bounds, which is a result of Bounds. A row that equals a bound
// belongs to the range that starts there.
func ByRange(keys []vector.SortKey, bounds *vector.Batch) Router {
	if bounds.Len == 0 {
		return func(dst []int32, _ *vector.Batch) { clear(dst) }
	}
	var (
		rows  vector.Batch
		words []uint64
	)
	compact := compactKeys(keys)
	boundWords := vector.OrderWords(nil, bounds.Cols[0], keys[0].Descending)
	return func(dst []int32, b *vector.Batch) {
		selectKeys(&rows, b, keys)
		words = vector.OrderWords(words, rows.Cols[0], keys[0].Descending)
		for row, word := range words {
			first := countBelow(boundWords, word)
			dst[row] = int32(first)
			if first == len(boundWords) || boundWords[first] != word {
				continue
			}
			dst[row] += int32(sort.Search(len(boundWords)-first, func(i int) bool {
				return boundWords[first+i] > word || vector.Compare(compact, bounds, first+i, &rows, row) > 0
			}))
		}
	}
}

// countBelow returns how many of the sorted words, of which there must be one, are less than word. It has no branch
// that depends on the data, because that would be mispredicted half of the time.
func countBelow(sorted []uint64, word uint64) int {
	first := 0
	for n := len(sorted); n > 1; n -= n / 2 {
		first += n / 2 & -vector.Bit(sorted[first+n/2-1] < word)
	}
	return first + vector.Bit(sorted[first] < word)
}

// selectKeys makes dst a view of the key columns of b, in the order of keys.
func selectKeys(dst, b *vector.Batch, keys []vector.SortKey) {
	dst.Reset(len(keys), b.Len)
	for i, k := range keys {
		dst.Cols[i] = b.Cols[k.Column]
	}
}

// compactKeys returns the sort keys for a batch from selectKeys.
func compactKeys(keys []vector.SortKey) []vector.SortKey {
	compact := make([]vector.SortKey, len(keys))
	for i, k := range keys {
		compact[i] = vector.SortKey{Column: i, Descending: k.Descending}
	}
	return compact
}

// Partitioner divides rows among the partitions of a channel, and keeps their order within each partition. It is
// safe for concurrent use.
type Partitioner struct {
	out        RowWriter
	route      Router
	partitions int

	mu           sync.Mutex
	hasScattered bool
	pending      vector.Batch
	sorted       vector.Batch // pending, by partition
	routes, rows []int32
	ends         []int32
}

// NewPartitioner returns a Partitioner that writes to a channel.
func NewPartitioner(to Appender, partitions int, route Router) *Partitioner {
	return &Partitioner{out: RowWriter{To: to}, route: route, partitions: partitions}
}

// Rows are buffered until each partition gets a block of about blockPerPartition bytes. The lower limit fits in the
// CPU cache, and the upper limit bounds the memory of a task.
const (
	blockPerPartition = 16 << 10
	minPending        = 1 << 20
	maxPending        = 16 << 20
)

// Add adds the rows of b.
func (p *Partitioner) Add(b *vector.Batch) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending.Append(b, nil)
	if p.pending.Size()+8*int64(p.pending.Len) < min(max(blockPerPartition*int64(p.partitions), minPending), maxPending) {
		return nil
	}
	return p.scatter()
}

// Flush writes the buffered rows.
func (p *Partitioner) Flush() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.scatter(); err != nil {
		return err
	}
	return p.out.Flush()
}

// FlushUnlessSmall is like Flush. If all rows are still buffered and take at most maxBytes, it writes them undivided to
// the given partition instead, and returns true.
func (p *Partitioner) FlushUnlessSmall(maxBytes int64, partition int) (isSmall bool, _ error) {
	p.mu.Lock()
	var err error
	isSmall = !p.hasScattered && p.pending.Size() <= maxBytes
	if isSmall {
		err = p.out.Write(partition, &p.pending, vector.Rows(p.pending.Len))
		p.pending.Clear()
	}
	p.mu.Unlock()
	if err != nil {
		return false, err
	}
	return isSmall, p.Flush()
}

// scatter writes the pending rows, using a counting sort by partition.
func (p *Partitioner) scatter() error {
	n := p.pending.Len
	if n == 0 {
		return nil
	}
	defer p.pending.Clear()
	p.hasScattered = true
	p.routes, p.rows, p.ends = vector.Sized(p.routes, n), vector.Sized(p.rows, n), vector.Sized(p.ends, p.partitions+1)
	p.route(p.routes, &p.pending)
	clear(p.ends)
	for _, partition := range p.routes {
		p.ends[partition+1]++
	}
	for i := range p.partitions {
		p.ends[i+1] += p.ends[i]
	}
	for row, partition := range p.routes {
		p.rows[p.ends[partition]] = int32(row)
		p.ends[partition]++
	}
	batch, rows := &p.pending, p.rows
	if p.pending.Size() > 2*minPending { // Only one column at a time fits in the CPU cache.
		p.sorted.Pick(batch, rows, nil)
		batch, rows = &p.sorted, vector.Rows(n)
	}
	from := int32(0)
	for partition, to := range p.ends[:p.partitions] {
		if err := p.out.Write(partition, batch, rows[from:to]); err != nil {
			return err
		}
		from = to
	}
	return nil
}

// Sampler divides its rows into intervals of equal length, and keeps the keys of a random row from each. Evenly spaced rows
// would miss most keys of rows that repeat a pattern, as those of sensors that report in turn do. It is safe for
// concurrent use.
type Sampler struct {
	Keys []vector.SortKey
	// Rows is the minimum size of the sample, if there are enough rows. The maximum is twice as large.
	Rows int
	// Seed should differ between tasks. Equal seeds and rows give equal samples.
	Seed uint64

	mu         sync.Mutex
	kept, view vector.Batch
	random     *rand.Rand
	stride     int // rows per interval
	seen, next int // the number of rows so far, and the position of the next sampled row
}

// Add samples the rows of b.
func (s *Sampler) Add(b *vector.Batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.random == nil {
		s.random, s.stride = rand.New(rand.NewPCG(s.Seed, 0)), 1
	}
	selectKeys(&s.view, b, s.Keys)
	for s.next < s.seen+b.Len {
		s.kept.Append(&s.view, []int32{int32(s.next - s.seen)})
		if s.kept.Len == 2*s.Rows {
			s.mergeIntervals()
		}
		s.next = s.kept.Len*s.stride + s.random.IntN(s.stride)
	}
	s.seen += b.Len
}

// mergeIntervals halves the sample.
func (s *Sampler) mergeIntervals() {
	half := make([]int32, s.Rows)
	for i := range half {
		half[i] = int32(2*i + s.random.IntN(2))
	}
	var thinned vector.Batch
	thinned.Append(&s.kept, half)
	s.kept, s.stride = thinned, 2*s.stride
}

// Sample returns the sampled keys, followed by a column with the number of rows that each of them stands for.
func (s *Sampler) Sample() *vector.Batch {
	weights := &vector.Vector{}
	weights.Repeat(&vector.Vector{Kind: vector.Int, N: []int64{int64(s.stride)}}, s.kept.Len)
	return &vector.Batch{Cols: append(s.kept.Cols, weights), Len: s.kept.Len}
}

// Bounds returns the keys at which each range after the first starts, so that the ranges have about the same number
// of rows. samples holds the results of Sampler.Sample. There may be fewer than partitions-1 bounds.
func Bounds(samples *vector.Batch, keys []vector.SortKey, partitions int) *vector.Batch {
	bounds := &vector.Batch{}
	if samples.Len == 0 {
		return bounds
	}
	weights, total, before := samples.Cols[len(keys)].N, 0.0, 0.0
	for _, w := range weights {
		total += float64(w)
	}
	order := new(vector.Sorter).Sort(nil, samples, compactKeys(keys))
	for i, row := range order {
		if bounds.Len < partitions-1 && before >= total*float64(bounds.Len+1)/float64(partitions) {
			bounds.Append(samples, order[i:i+1])
		}
		before += float64(weights[row])
	}
	return bounds
}
