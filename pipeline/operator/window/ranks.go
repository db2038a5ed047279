package window

import "github.com/runink/runink/pipeline/vector"

func (t *task) rowNumbers(out []int64) {
	for from, to := range t.partitions {
		for i := from; i < to; i++ {
			out[i] = int64(i - from + 1)
		}
	}
}

// ranks computes the functions that give the same result to rows that tie.
func (t *task) ranks(name string, out []int64) {
	peers := t.peers()
	for from, to := range t.partitions {
		for i := from; i < to; i++ {
			switch run := peers.of[i]; name {
			case "rank":
				out[i] = int64(int(peers.starts[run]) - from + 1)
			case "dense_rank":
				out[i] = int64(run - peers.of[from] + 1)
			case "percent_rank":
				out[i] = vector.FloatWord(float64(int(peers.starts[run])-from) / float64(max(to-from-1, 1)))
			default:
				out[i] = vector.FloatWord(float64(int(peers.starts[run+1])-from) / float64(to-from))
			}
		}
	}
}

// tiles divides each key's rows into groups. The first groups have one more row than the others.
func (t *task) tiles(counts, out *vector.Vector) {
	for from, to := range t.partitions {
		for i := from; i < to; i++ {
			if counts.IsNull(i) {
				out.SetNull(i)
				continue
			}
			row, size, larger := int64(i-from), int64(to-from)/counts.N[i], int64(to-from)%counts.N[i]
			if row < larger*(size+1) {
				out.N[i] = row/(size+1) + 1
			} else {
				out.N[i] = (row-larger)/size + 1
			}
		}
	}
}

// shift computes lag, for which direction is -1, and lead.
func (t *task) shift(f *function, direction int64, out *vector.Vector) {
	values, picked, hasDefault := t.value(f.args[0]), t.indexes(), len(f.args) == 3
	distances := &vector.Vector{}
	if len(f.args) > 1 {
		distances = t.value(f.args[1])
	}
	if hasDefault { // The defaults follow the values.
		both := &vector.Vector{}
		both.Append(values, nil)
		both.Append(t.value(f.args[2]), nil)
		values = both
	}
	for from, to := range t.partitions {
		for i := from; i < to; i++ {
			row := int64(i) + direction
			if distances.N != nil {
				row = int64(i) + direction*clampOffset(distances.N[i])
			}
			if outside := row < int64(from) || row >= int64(to); distances.IsNull(i) || outside && !hasDefault {
				row = -1
			} else if outside {
				row = int64(len(picked) + i)
			}
			picked[i] = int32(row)
		}
	}
	out.PickOrNull(values, picked)
}

func (t *task) nthValues(f *function, out *vector.Vector) {
	frames, picked := t.frames(f.frame), t.indexes()
	for i, n := range t.value(f.args[1]).N {
		picked[i], n = -1, clampOffset(n)
		for _, s := range frames {
			size := int64(s.to[i] - s.from[i])
			if n >= 1 && n <= size {
				picked[i] = s.from[i] + int32(n) - 1
			}
			n -= size
		}
	}
	out.PickOrNull(t.value(f.args[0]), picked)
}
