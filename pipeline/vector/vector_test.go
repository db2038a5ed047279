package vector

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var samples = map[Kind][]any{
	Int:   {nil, int64(0), int64(1), int64(-1), int64(math.MinInt64), int64(math.MaxInt64), uint64(1 << 63), uint64(math.MaxUint64)},
	Float: {nil, 0.0, math.Copysign(0, -1), 1.5, -1.5, math.NaN(), math.Inf(1), math.Inf(-1)},
	Time:  {nil, time.Unix(0, 0), time.Unix(0, 1), time.Unix(-1, 999), time.Unix(1<<40, 0)},
	Text:  {nil, "", "a", "a\x00", "abcdefg", "abcdefgh", "abcdefg\x00", "abcdefghijklmnop", "abcdefghijklmnoq", strings.Repeat("é", 40)},
}

func drawBatch(t *rapid.T) *Batch {
	b := &Batch{}
	b.Reset(rapid.IntRange(1, 3).Draw(t, "columns"), rapid.IntRange(0, 200).Draw(t, "rows"))
	for c := range b.Cols {
		kind, v := Kind(rapid.IntRange(0, 3).Draw(t, "kind")), b.Own(c)
		v.Reset(kind, b.Len)
		values := rapid.SliceOfN(rapid.SampledFrom(samples[kind]), 1, 8).Draw(t, "values")
		for i := range b.Len {
			v.SetValue(i, rapid.SampledFrom(values).Draw(t, "value"))
		}
	}
	return b
}

func TestSortAgreesWithCompare(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := drawBatch(t)
		var keys []SortKey
		for c := range b.Cols {
			keys = append(keys, SortKey{c, rapid.Bool().Draw(t, "descending")})
		}
		want := slices.Clone(Rows(b.Len))
		slices.SortStableFunc(want, func(i, k int32) int { return Compare(keys, b, int(i), b, int(k)) })
		if got := new(Sorter).Sort(nil, b, keys); !slices.Equal(got, want) {
			t.Fatalf("got %v\nwant %v", got, want)
		}
	})
}

func TestKeyTableAgreesWithCompare(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := drawBatch(t)
		var (
			keys  []SortKey
			table KeyTable
			probe Probe
		)
		for c := range b.Cols {
			keys = append(keys, SortKey{Column: c})
		}
		numbers, _ := table.Add(&probe, b.Cols, b.Len)
		numbers = slices.Clone(numbers)
		for i := range b.Len {
			for k := range i {
				if numbers[i] == numbers[k] != (Compare(keys, b, i, b, k) == 0) {
					t.Fatalf("rows %d and %d have the numbers %d and %d", i, k, numbers[i], numbers[k])
				}
			}
		}
		if found := table.Find(&probe, b.Cols, b.Len); !slices.Equal(found, numbers) {
			t.Fatalf("found %v\nadded %v", found, numbers)
		}
	})
}

// Two keys whose hashes have the same lower half and the same home slot are still told apart.
func TestKeysWithSimilarHashes(t *testing.T) {
	var (
		all  Vector
		pair *Vector
	)
	all.Count(0, 1<<20)
	seen := map[uint64]int64{}
	for i, h := range Hash(nil, []*Vector{&all}, all.Len()) {
		similar := h>>60<<32 | h&math.MaxUint32
		if other, ok := seen[similar]; ok {
			pair = &Vector{N: []int64{other, int64(i), other, int64(i)}}
			break
		}
		seen[similar] = int64(i)
	}
	var (
		table KeyTable
		probe Probe
	)
	table.Add(&probe, []*Vector{{N: pair.N[:1]}}, 1)
	if got := table.Find(&probe, []*Vector{pair}, 4); !slices.Equal(got, []int32{0, -1, 0, -1}) {
		t.Errorf("found %v", got)
	}
	if got, fresh := table.Add(&probe, []*Vector{pair}, 4); !slices.Equal(got, []int32{0, 1, 0, 1}) || !slices.Equal(fresh, []int32{1}) {
		t.Errorf("added %v, of which %v are new", got, fresh)
	}
}

// Other machines and later releases must find the same hashes.
func TestHashesAreStable(t *testing.T) {
	sum := uint64(0)
	for kind := range Text + 1 {
		v := &Vector{Kind: kind, N: make([]int64, len(samples[kind]))}
		for i, x := range samples[kind] {
			v.SetValue(i, x)
		}
		for _, h := range new(Probe).Hash([]*Vector{v}, v.Len()) {
			sum = sum*31 + h
		}
	}
	if want := uint64(0x305d2bbe58c0ed62); sum != want {
		t.Errorf("the hashes add up to %#x, want %#x", sum, want)
	}
}
