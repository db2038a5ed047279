package plan

// Index builds the lookup table that makes Find fast. Call it after building or decoding a plan and before sharing
// it: a shared plan is read by many goroutines concurrently and must not be modified.
func (p *Plan) Index() {
	p.blockIndex = make(map[string]int, len(p.Blocks))
	for i := range p.Blocks {
		p.blockIndex[p.Blocks[i].Name] = i
	}
}

// Find returns the block with the given name, or nil if there is none. It falls back to a linear search if the plan
// has no index or its blocks have changed since Index was called.
func (p *Plan) Find(name string) *Block {
	if i, ok := p.blockIndex[name]; ok && i < len(p.Blocks) && p.Blocks[i].Name == name {
		return &p.Blocks[i]
	}
	for i := range p.Blocks {
		if p.Blocks[i].Name == name {
			return &p.Blocks[i]
		}
	}
	return nil
}

// UsesSQLNulls reports whether a block's expressions use SQL's null semantics. b is nil for an expression outside
// any step.
func (p *Plan) UsesSQLNulls(b *Block) bool {
	return p.Nulls == NullsSQL || b != nil && b.Step != nil && b.Step.SQL
}

// SchemaOf returns the schema of the rows that a block emits or, for a sink, writes.
func (p *Plan) SchemaOf(b *Block) (Schema, bool) {
	name := b.Out
	if b.Contract != "" {
		name = b.Contract
	}
	if name == "" && b.Kind == KindSink && len(b.In) > 0 {
		name = b.In[0]
	}
	s, ok := p.Schemas[name]
	return s, ok
}

// FindSlice returns the slice with the given name, or nil.
func (p *Plan) FindSlice(name string) *Slice {
	for i := range p.Slices {
		if p.Slices[i].Name == name {
			return &p.Slices[i]
		}
	}
	return nil
}
