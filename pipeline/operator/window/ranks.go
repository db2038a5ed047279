package window

import "github.com/runink/runink/pipeline/vector"

func (t *task) rowNumbers(out *results) {
	for p := range t.pages {
		numbers := out.in(p).N
		for from, to := range t.partitionsIn(p) {
			for i := max(from, 0); i < min(to, len(numbers)); i++ {
				numbers[i] = int64(i - from + 1)
			}
		}
	}
}

// ranks computes the functions that give the same result to rows that tie.
func (t *task) ranks(name string, out *results) {
	peers := t.peers()
	var firstRun int32 // of the current key
	for p := range t.pages {
		ranks, runs := out.in(p).N, peers.of.in(p)
		for from, to := range t.partitionsIn(p) {
			if from >= 0 {
				firstRun = runs[from]
			}
			start := p.first + from
			for i := max(from, 0); i < min(to, len(ranks)); i++ {
				switch run := int(runs[i]); name {
				case "rank":
					ranks[i] = int64(int(peers.starts.get(run)) - start + 1)
				case "dense_rank":
					ranks[i] = int64(runs[i] - firstRun + 1)
				case "percent_rank":
					ranks[i] = vector.FloatWord(float64(int(peers.starts.get(run))-start) / float64(max(to-from-1, 1)))
				default:
					ranks[i] = vector.FloatWord(float64(int(peers.starts.get(run+1))-start) / float64(to-from))
				}
			}
		}
	}
}

// tiles divides each key's rows into groups. The first groups have one more row than the others.
func (t *task) tiles(groups *column, out *results) {
	for p := range t.pages {
		tiles, counts := out.in(p), groups.in(p)
		for from, to := range t.partitionsIn(p) {
			for i := max(from, 0); i < min(to, tiles.Len()); i++ {
				if counts.IsNull(i) {
					tiles.SetNull(i)
					continue
				}
				row, size, larger := int64(i-from), int64(to-from)/counts.N[i], int64(to-from)%counts.N[i]
				if row < larger*(size+1) {
					tiles.N[i] = row/(size+1) + 1
				} else {
					tiles.N[i] = (row-larger)/size + 1
				}
			}
		}
	}
}

// shift computes lag, for which direction is -1, and lead.
func (t *task) shift(f *function, direction int64, out *results) {
	const null, outside = -1, -2
	indexes := t.indexes()
	for p := range t.pages {
		picked, distances := indexes.in(p), &vector.Vector{}
		if len(f.args) > 1 {
			distances = t.value(f.args[1]).in(p)
		}
		for from, to := range t.partitionsIn(p) {
			for i := max(from, 0); i < min(to, len(picked)); i++ {
				row := int64(i) + direction
				if distances.N != nil {
					row = int64(i) + direction*clampOffset(distances.N[i])
				}
				switch {
				case distances.IsNull(i):
					picked[i] = null
				case row < int64(from) || row >= int64(to):
					picked[i] = outside
				default:
					picked[i] = int32(p.first) + int32(row)
				}
			}
		}
		shifted := out.in(p)
		t.value(f.args[0]).gather(shifted, picked)
		if len(f.args) < 3 {
			continue
		}
		defaults := t.value(f.args[2]).in(p)
		for i, row := range picked {
			if row == outside {
				shifted.Set(i, defaults, i)
			}
		}
	}
}

func (t *task) nthValues(f *function, out *results) {
	frames, indexes := t.frames(f.frame), t.indexes()
	var local localFrames
	for p := range t.pages {
		picked := indexes.in(p)
		local = frames.in(local, p)
		for i, n := range t.value(f.args[1]).in(p).N {
			picked[i], n = -1, clampOffset(n)
			for _, s := range local {
				size := int64(s.to[i] - s.from[i])
				if n >= 1 && n <= size {
					picked[i] = s.from[i] + int32(n) - 1
				}
				n -= size
			}
		}
	}
	t.gather(out, t.value(f.args[0]), indexes)
}
