package plan

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Spread says how the rows of a stream are divided between the copies of a step.
//
// Each copy of the producer has an edge to each copy of the step. The edges of one producer follow each other in the plan,
// in the order of ToCopy, and the producers are in the order of Copy.
type Spread string

// The ways to spread rows.
const (
	SpreadKey  Spread = "key"  // a row goes to the copy that has the key group of the columns that SpreadBy names
	SpreadAll  Spread = "all"  // each copy gets every row
	SpreadEven Spread = "even" // a row goes to any one copy
)

// StepSieve stands before a join in other slices, and has the same right side. It passes on the rows that have a partner
// by On, and a few others.
const StepSieve StepKind = "sieve"

// MaxSpreadEdges is how many edges of a plan can spread rows.
const MaxSpreadEdges = 4096

// Repeats reports whether an earlier edge connects the same blocks in the same way, for other copies.
func (e *Edge) Repeats() bool { return e.Copy > 0 || e.ToCopy > 0 }

// SpreadBy returns the columns of an input of a step whose values decide which copy gets a row.
func (p *Plan) SpreadBy(b *Block, input int) (columns []string) {
	switch st := b.Step; {
	case len(st.SpreadBy) > 0:
		return st.SpreadBy
	case len(st.On) > 0:
		for _, on := range st.On {
			columns = append(columns, [...]string{on.Left, on.Right}[input])
		}
	case len(st.Key) > 0:
		return st.Key
	case st.Kind == StepDistinct:
		for _, f := range p.Schemas[b.In[0]].Fields {
			columns = append(columns, f.Name)
		}
	default: // Rows that sort alike meet in one copy, which keeps them in the order of their stream.
		for _, name := range st.By {
			columns = append(columns, strings.TrimPrefix(name, "-"))
		}
	}
	return columns
}

// validateSpread checks that edge i is one of a whole set, which reaches each of so many copies of its reader.
func (p *Plan) validateSpread(i int, to *Block, copies int) error {
	e := p.Edges[i]
	switch {
	case e.Spread == "" && e.ToCopy == 0 && !e.Partial:
		return nil
	case p.Version < 3 || !e.Remote || e.Schema == "" || to.Step == nil || e.Input >= len(to.In):
		return errors.New("only the rows for a step in other slices can be spread, from version 3")
	case !slices.Contains([]Spread{"", SpreadKey, SpreadAll, SpreadEven}, e.Spread):
		return fmt.Errorf("unknown spread %q", e.Spread)
	case e.ToCopy < 0 || e.ToCopy >= copies || e.Spread == "" && copies > 1:
		return fmt.Errorf("it enters copy %d of %d", e.ToCopy, copies)
	}
	for _, step := range []int{-1, 1} {
		want := e
		if want.ID, want.ToCopy = e.ID+step, e.ToCopy+step; want.ToCopy < 0 || want.ToCopy == copies {
			continue
		}
		if at := i + step; at < 0 || at == len(p.Edges) || p.Edges[at] != want {
			return fmt.Errorf("the edge to copy %d is not beside it", want.ToCopy)
		}
	}
	return nil
}
