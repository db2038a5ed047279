package operator

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/vector"
)

// Projection makes rows of one schema of those of another, and copies no value.
type Projection struct {
	To []plan.Field
	// From has the column of the input for each of the output. One that the input lacks has -1, and gets zeros or nulls.
	From []int

	inputs int
	use    []bool
}

// Project returns the projection that takes the columns of equal name.
func Project(from, to []plan.Field) *Projection {
	places := make(map[string]int, len(from))
	for i := range from {
		places[from[i].Name] = i + 1
	}
	p := &Projection{To: to, From: make([]int, len(to)), inputs: len(from), use: Every(to)}
	for i := range to {
		p.From[i] = places[to[i].Name] - 1
	}
	return p
}

// Reads limits the projection to some columns of the output, and returns those of the input that it needs.
func (p *Projection) Reads(out []bool) []bool {
	p.use = out
	in := make([]bool, p.inputs)
	for i, from := range p.From {
		if out[i] && from >= 0 {
			in[from] = true
		}
	}
	return in
}

// Apply makes dst the rows of src.
func (p *Projection) Apply(dst, src *vector.Batch) {
	dst.Like(src, len(p.From))
	for i, from := range p.From {
		switch {
		case !p.use[i]:
		case from >= 0:
			dst.Cols[i] = src.Cols[from]
		default:
			dst.Own(i).Repeat(vector.Zero(&p.To[i]), src.Len)
		}
	}
}

// Use implements Operator, for steps that do nothing else.
func (p *Projection) Use(out []bool) [][]bool { return [][]bool{p.Reads(out)} }

// Defers implements Deferrer.
func (p *Projection) Defers(int) bool { return true }

// Worker implements Operator.
func (p *Projection) Worker(int, int) Push {
	var rows vector.Batch
	return func(in *vector.Batch, out Output) error {
		p.Apply(&rows, in)
		return out.Emit(&rows)
	}
}
