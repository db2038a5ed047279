package plan

import "slices"

// Equalities describes the keys of a join. In its result, a key tells the value of the key that it was matched with. A column
// that has an origin in common with one key therefore gets the PII mark of the other.
type Equalities struct {
	Step *Step
	// Inputs holds the names of the blocks on the left and on the right.
	Inputs [2][]string
	// Parents returns the columns from which a column derives directly.
	Parents func(ColumnRef) []ColumnRef
}

// KeysRevealedBy returns the keys whose marks pass to an output column that derives from the given input columns.
func (e Equalities) KeysRevealedBy(from []ColumnRef) (revealed []ColumnRef) {
	if e.Step.Kind != StepJoin || e.Step.JoinKind == "anti" {
		return nil
	}
	for side, blocks := range e.Inputs {
		origins := e.ancestry(slices.DeleteFunc(slices.Clone(from), func(c ColumnRef) bool { return !slices.Contains(blocks, c.Block) }))
		for _, on := range e.Step.On {
			keys := [2]string{on.Left, on.Right}
			if len(origins) > 0 && overlap(origins, e.ancestry(columnsNamed(blocks, keys[side]))) {
				revealed = append(revealed, columnsNamed(e.Inputs[1-side], keys[1-side])...)
			}
		}
	}
	return revealed
}

// ancestry returns the columns and all from which they derive.
func (e Equalities) ancestry(columns []ColumnRef) map[ColumnRef]bool {
	all := map[ColumnRef]bool{}
	for queue := columns; len(queue) > 0; queue = queue[1:] {
		if c := queue[0]; !all[c] {
			all[c] = true
			queue = append(queue, e.Parents(c)...)
		}
	}
	return all
}

func overlap(a, b map[ColumnRef]bool) bool {
	for c := range a {
		if b[c] {
			return true
		}
	}
	return false
}

func columnsNamed(blocks []string, name string) (columns []ColumnRef) {
	for _, block := range blocks {
		columns = append(columns, ColumnRef{block, name})
	}
	return columns
}

// joinEqualities returns the Equalities of each join, by block.
func (p *Plan) joinEqualities() map[string]Equalities {
	parents := map[ColumnRef][]ColumnRef{}
	for _, c := range p.Columns {
		parents[ColumnRef{c.Block, c.Field}] = c.From
	}
	joins := map[string]Equalities{}
	for _, edge := range p.Edges {
		if b := p.Find(edge.To); b != nil && b.Step != nil && b.Step.Kind == StepJoin && edge.Input < 2 {
			e := joins[b.Name]
			e.Step, e.Parents = b.Step, func(c ColumnRef) []ColumnRef { return parents[c] }
			e.Inputs[edge.Input] = append(e.Inputs[edge.Input], edge.From)
			joins[b.Name] = e
		}
	}
	return joins
}
