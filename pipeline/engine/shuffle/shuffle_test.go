package shuffle

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
)

func drawColumn(t *rapid.T, n int) *vector.Vector {
	v := &vector.Vector{}
	v.Reset(rapid.SampledFrom([]vector.Kind{vector.Int, vector.Time, vector.Text}).Draw(t, "kind"), n)
	low := rapid.SampledFrom([]int64{0, -7, math.MinInt64, math.MaxInt64 - 1<<32}).Draw(t, "low")
	span := rapid.SampledFrom([]uint64{0, 255, 256, 65535, 65536, 1<<32 - 1, 1 << 32, math.MaxUint64}).Draw(t, "span")
	repeats := rapid.Bool().Draw(t, "repeats")
	for row := range n {
		switch {
		case rapid.IntRange(0, 30).Draw(t, "null") == 0:
			v.SetNull(row)
		case v.Kind == vector.Text && repeats && row < 2:
			v.SetString(row, rapid.StringN(0, 9, -1).Draw(t, "entry"))
		case v.Kind == vector.Text && repeats:
			v.N[row] = v.N[rapid.IntRange(0, 1).Draw(t, "code")]
		case v.Kind == vector.Text:
			v.SetString(row, rapid.StringN(0, 300, -1).Draw(t, "text"))
		default:
			v.N[row] = low + int64(rapid.Uint64Range(0, span).Draw(t, "value"))
			v.SetHigh(row, int64(rapid.IntRange(0, 20).Draw(t, "high")/20))
		}
	}
	return v
}

func TestBatchesRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 20).Draw(t, "rows")
		b := &vector.Batch{Len: n, Cols: []*vector.Vector{drawColumn(t, n), nil, drawColumn(t, n)}}
		rows := rapid.SliceOfN(rapid.Int32Range(0, int32(n-1)), 1, 30).Draw(t, "selected")
		if rapid.Bool().Draw(t, "consecutive") {
			rows = vector.Rows(n)[rows[0]:]
		}
		label := rapid.SliceOfN(rapid.Byte(), 0, 9).Draw(t, "label")
		var got vector.Batch
		batches := 0
		err := EachBatch(AppendBatch(AppendBatch(nil, label, b, rows), label, b, rows), &got, func(gotLabel []byte) error {
			if batches++; !bytes.Equal(gotLabel, label) || got.Len != len(rows) || got.Cols[1] != nil {
				t.Fatalf("got %d rows with the label %q, want %d and %q", got.Len, gotLabel, len(rows), label)
			}
			for i, row := range rows {
				if vector.Compare([]vector.SortKey{{Column: 0}, {Column: 2}}, &got, i, b, int(row)) != 0 {
					t.Fatalf("row %d differs", i)
				}
			}
			return nil
		})
		if err != nil || batches != 2 {
			t.Fatalf("decoded %d batches: %v", batches, err)
		}
	})
}

// A dictionary is stored once, also after its rows have been buffered.
func TestSharedTexts(t *testing.T) {
	const text, rows = "DELIVER IN PERSON", 1000
	one, column := &vector.Vector{Kind: vector.Text, N: []int64{0}}, &vector.Vector{}
	one.SetString(0, text)
	column.Repeat(one, rows/2)
	var buffered vector.Batch
	for range 2 {
		buffered.Append(&vector.Batch{Cols: []*vector.Vector{column}, Len: rows / 2}, nil)
	}
	if got := bytes.Count(AppendBatch(nil, nil, &buffered, vector.Rows(rows)), []byte(text)); got != 1 {
		t.Errorf("the string is stored %d times", got)
	}
}

func TestCountBelow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sorted := slices.Sorted(slices.Values(rapid.SliceOfN(rapid.Uint64Range(0, 20), 1, 40).Draw(t, "words")))
		word := rapid.Uint64Range(0, 21).Draw(t, "word")
		if want, _ := slices.BinarySearch(sorted, word); countBelow(sorted, word) != want {
			t.Fatalf("countBelow = %d, want %d", countBelow(sorted, word), want)
		}
	})
}

func readBlocks(ctx context.Context, stores []*Store, refs []Ref, partition int) (blocks []string, err error) {
	r := NewReader(ctx, func(_ context.Context, holder int, ids []ID, partition int) (io.ReadCloser, error) {
		return io.NopCloser(stores[holder].Open(ids, partition)), nil
	}, refs, partition)
	defer r.Close()
	for {
		b, err := r.Next()
		if errors.Is(err, io.EOF) {
			return blocks, nil
		}
		if err != nil {
			return blocks, err
		}
		blocks = append(blocks, string(b.Data))
	}
}

// More holders than fit in one window deliver their blocks in the order of the list. An attempt that did not commit
// is not readable, and its space is reused.
func TestReadInOrder(t *testing.T) {
	stores := make([]*Store, windowHolders+3)
	for i := range stores {
		stores[i] = NewStore(scratch.Dir(t.TempDir()))
		t.Cleanup(func() {
			if err := stores[i].Close(); err != nil {
				t.Error(err)
			}
		})
	}
	var (
		refs []Ref
		want []string
	)
	for task := range int32(100) {
		ref := Ref{ID{Task: task, Attempt: 2, Channel: 5}, int(task) * 7 % len(stores)}
		first, second := string(rune('a'+task)), string(bytes.Repeat([]byte{byte(task)}, smallBlock+int(task)))
		failed := stores[ref.Holder].NewWriter(ID{Task: task, Attempt: 1})
		err := failed.Append(5, 1, []byte(second))
		failed.Close()
		w := stores[ref.Holder].NewWriter(ref.ID)
		err = errors.Join(err, w.Append(5, 1, []byte(first)), w.Append(5, 0, []byte("other partition")), w.Append(6, 1, []byte("other channel")), w.Append(5, 1, []byte(second)))
		_, commitErr := w.Commit()
		w.Close()
		if err := errors.Join(err, commitErr); err != nil {
			t.Fatal(err)
		}
		refs, want = append(refs, ref), append(want, first, second)
	}
	if got, err := readBlocks(t.Context(), stores, refs, 1); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %d blocks, want %d in order: %v", len(got), len(want), err)
	}
	refs[40].Attempt = 1
	_, err := readBlocks(t.Context(), stores, refs, 1)
	if lost, ok := errors.AsType[*LostError](err); !ok || lost.Ref != refs[40] || lost.Unreachable {
		t.Errorf("reading an uncommitted attempt returned %v, want a LostError for it", err)
	}
}

// The ranges are about even although the tasks differ in size and the keys have many ties.
// The first key repeats after a number of rows, which may divide the distance between sampled rows.
func TestRangesAreEven(t *testing.T) {
	for period := 1; period <= 32; period++ {
		checkRanges(t, period, 128, 100, 30_000, 5000)
		checkRanges(t, period, 2, slices.Repeat([]int{256}, 400)...)
	}
}

func checkRanges(t *testing.T, period, sampleRows int, taskRows ...int) {
	t.Helper()
	const partitions = 4
	keys := []vector.SortKey{{Column: 0, Descending: true}, {Column: 1}}
	var all, samples vector.Batch
	for task, n := range taskRows {
		s := &Sampler{Keys: keys, Rows: sampleRows, Seed: uint64(task)}
		for first := 0; first < n; first += 1000 {
			b := &vector.Batch{Len: min(n-first, 1000), Cols: []*vector.Vector{{}, {}}}
			for i := range b.Len {
				b.Cols[0].N = append(b.Cols[0].N, int64((first+i)%period))
			}
			b.Cols[1].Count(uint64(all.Len), b.Len)
			s.Add(b)
			all.Append(b, nil)
		}
		samples.Append(s.Sample(), nil)
	}
	routes, sizes := make([]int32, all.Len), make([]int, partitions)
	ByRange(keys, Bounds(&samples, keys, partitions))(routes, &all)
	last := int32(0)
	for _, row := range new(vector.Sorter).Sort(nil, &all, keys) {
		if routes[row] < last {
			t.Fatalf("a row of range %d sorts after a row of range %d", routes[row], last)
		}
		last = routes[row]
		sizes[last]++
	}
	if slices.Max(sizes) > all.Len/partitions*3/2 {
		t.Errorf("with a period of %d rows in %d tasks, the ranges have %v rows", period, len(taskRows), sizes)
	}
}
