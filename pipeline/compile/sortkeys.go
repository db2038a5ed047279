package compile

import (
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/byvalue"
	"github.com/runink/runink/pipeline/compile/cdc"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/local"
)

// addSortKeys makes a built-in step compare values instead of their texts.
func (s *scenario) addSortKeys(b *graph.Block) {
	if builtinDef(b.AST.Head) == nil || b.Query != nil || len(b.Inputs) == 0 || b.Inputs[0].Schema == nil {
		return
	}
	step := byvalue.Rewrite(s.Graph, b.AST.Head, b.Inputs[0], s.rightColumns(b))
	b.AST = new(*b.AST)
	b.AST.Head = step.Head
	if len(step.Keys) == 0 {
		return
	}
	b.RightKeys = step.RightKeys
	b.RestoredKeys = step.Restored
	for _, key := range step.Keys {
		b.SortKeys = append(b.SortKeys, key.Key)
	}
	derive := stepHead("derive", b.Pos)
	derive.Args = append(derive.Args, step.Keys...)
	s.prependStep(b, "order", derive)
}

// rightColumns is like rightOfJoin. For a port with rows, which may not exist yet, it returns the input of its block.
func (s *scenario) rightColumns(join *graph.Block) *graph.Stream {
	if with := join.AST.Head.Arg("with"); with != nil {
		name, port, _ := strings.Cut(with.Value.Text, ".")
		if b := s.ByName[name]; b != nil && b.InSchema != nil && (port == "unmatched" || port == "late") {
			return b.Inputs[0]
		}
	}
	return s.rightOfJoin(join)
}

// writtenBlock is like UserBlock, but also skips the steps that add or remove sort keys.
func writtenBlock(b *graph.Block) *graph.Block {
	for b.Query != nil && b.Query.SortKeys != nil {
		b = b.Inputs[0].Block
	}
	return b.UserBlock()
}

// withRightKeys returns the right side of a join with the sort keys that addSortKeys has chosen.
func (s *scenario) withRightKeys(join *graph.Block) *graph.Stream {
	if len(join.RightKeys) == 0 {
		return join.Right
	}
	derive := stepHead("derive", join.Pos)
	derive.Args = append(derive.Args, join.RightKeys...)
	part := (&expansion{s: s, b: join}).insert(plan.KindStep, join.Name+".right", derive)
	part.Prose = "the right keys of " + join.Name
	part.Inputs = []*graph.Stream{join.Right}
	inheritFlow(part)
	s.resolveStep(part)
	return part.Output
}

// includeSortKeys makes an example run the steps that compute the sort keys of b too.
func (s *scenario) includeSortKeys(b *graph.Block, ex *local.Example) {
	ex.IsQuery = true
	ex.Tables = map[string]map[string]*string{s.tablesOfQuery(b)[0].blocks[0]: ex.Input}
	if b.Right != nil && ex.Right != nil {
		ex.Tables[inputName(b.Right.Block)] = ex.Right
	}
}

// comparingByValue returns a condition on the rows of a block, with comparisons that use the types of their operands.
func (s *scenario) comparingByValue(v lang.Value, from *graph.Block, in *graph.Schema) lang.Value {
	if from == nil || in == nil {
		return v
	}
	return byvalue.NewScope(s.Graph, from, in.Fields).Expression(v)
}

// visibleColumns returns the columns of st that withoutSortKeys keeps, in their order.
func visibleColumns(owner *graph.Block, st *graph.Stream) (columns []string) {
	var restored map[string]string
	if st.Block == owner {
		restored = owner.RestoredKeys
	}
	omitted := slices.AppendSeq(slices.Clone(owner.SortKeys), maps.Values(restored))
	for _, name := range st.Schema.Names() {
		if value, ok := restored[name]; ok {
			columns = append(columns, value)
		} else if !slices.Contains(omitted, name) {
			columns = append(columns, name)
		}
	}
	return columns
}

// withoutSortKeys returns st, which is the output or a port of owner, without the columns that addSortKeys has added.
func (s *scenario) withoutSortKeys(owner *graph.Block, st *graph.Stream) *graph.Stream {
	if len(owner.SortKeys) == 0 || graph.SchemaOf(st) == nil || st.Schema.Field(owner.SortKeys[0]) == nil {
		return st
	}
	b := st.Block.NewHelperStep("columns", "the rows of "+st.Block.Name+" without their sort keys")
	if existing := s.ByName[b.Name]; existing != nil {
		return existing.Output
	}
	head, fields := stepHead("select", b.Pos), lang.Value{Kind: lang.ValueList, Pos: b.Pos}
	for _, name := range visibleColumns(owner, st) {
		fields.List = append(fields.List, lang.Value{Text: name, Pos: b.Pos})
	}
	head.Args = append(head.Args, lang.Arg{Key: "fields", KeyPos: b.Pos, Value: fields})
	b.AST, b.Query, b.Inputs = &lang.Block{Head: head}, owner, []*graph.Stream{st}
	if st.Block == owner {
		b.AST.Mods = owner.AST.Mod("contract")
	}
	b.Requires, b.Affinity, b.OnError = owner.Requires, owner.Affinity, owner.OnError
	s.Blocks, s.ByName[b.Name] = slices.Insert(slices.Clone(s.Blocks), slices.Index(s.Blocks, st.Block)+1, b), b
	inheritFlow(b)
	s.resolveStep(b)
	cdc.PlanStep(s.Graph, b)
	return b.Output
}
