package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// nestedAssembler turns the levels of a nested column's leaves into nulls and list offsets, one part at a time (S.
// Melnik et al., Dremel: Interactive Analysis of Web-Scale Datasets, 2010, section 4).
type nestedAssembler struct {
	column *column
	leaves []*cursor
}

// cursor is the read position in a leaf column.
type cursor struct {
	chunk                    // decodes the pages
	maxRepLevel, maxDefLevel int

	page      *page   // nil between pages
	values    excerpt // all values of page
	levels    *[]byte // buffer that backs unread
	unread    levels  // the remaining entries of the current page
	nextValue int
	taken     levels // the entries of the current part
}

// levels holds the repetition and definition levels of a leaf's entries. rep is empty outside lists.
type levels struct{ rep, def []byte }

var errLevels = errors.New("inconsistent levels in a nested value")

func (r *reader) newAssembler(c *column, meta []chunkMetadata) *nestedAssembler {
	n := &nestedAssembler{column: c}
	for i := range c.kind.shape.leaves {
		l := &c.kind.shape.leaves[i]
		m := &meta[l.Index()]
		n.leaves = append(n.leaves, &cursor{
			kind: &l.kind, typ: l.Type(), pages: r.storage.newPageReader(m, int(m.values)),
			maxRepLevel: l.MaxRepetitionLevel(), maxDefLevel: l.MaxDefinitionLevel(),
		})
	}
	return n
}

// nextNested assembles the rows of the next part into a page.
func (c *chunk) nextNested() error {
	n, rows := c.nested, min(c.partRows, c.rows-c.rowsRead)
	root := n.column.kind.shape.root
	var tree *columns.Tree
	select {
	case tree = <-n.column.idleTrees:
	default:
		tree = &columns.Tree{}
		tree.Root = n.newNode(tree, root)
	}
	for i, l := range n.leaves {
		if err := l.take(tree.Leaves[i], rows); err != nil {
			return err
		}
	}
	if err := n.assemble(tree.Root, root, &readNode{}, rows); err != nil {
		return err
	}
	c.hold(&page{Page: tree.Page(n.column.Column, c.rowsRead, c.rowsRead+rows), tree: tree})
	return nil
}

func (n *nestedAssembler) newNode(tree *columns.Tree, node *readNode) *vector.Nested {
	out := &vector.Nested{Type: node.kind.planType(), Name: node.name, Key: append(rawjson.AppendString(nil, node.name), ':')}
	if k := n.leaves[node.from].kind; node.kind == valueNode {
		out.Type, out.Leaf = k.Type, tree.AddLeaf(k.Kind)
	}
	for _, child := range node.children {
		out.Children = append(out.Children, n.newNode(tree, child))
	}
	return out
}

// assemble fills a node that must have the given number of slots. list is the nearest list or map around it.
func (n *nestedAssembler) assemble(out *vector.Nested, node, list *readNode, slots int) error {
	l := n.leaves[node.from]
	if l.findNulls(out, node, list) != slots {
		return errLevels
	}
	switch node.kind {
	case valueNode:
		if l.kind.absent {
			fillAbsent(out, l.kind.constant, slots)
		}
		out.Leaf.(*columns.Leaf).Finish(slots, out.Null)
	case listNode, mapNode:
		out.Offsets = l.taken.offsets(out.Offsets, node, list, slots)
		list, slots = node, int(out.Offsets[slots])
	}
	for i, child := range node.children {
		if err := n.assemble(out.Children[i], child, list, slots); err != nil {
			return err
		}
	}
	if node.kind == mapNode && len(out.Children[0].Null) > 0 {
		return errors.New("map key is null")
	}
	return nil
}

// fillAbsent fills a member that the file lacks. out.Null holds the nulls of its struct.
func fillAbsent(out *vector.Nested, value *columns.Constant, slots int) {
	if value == nil {
		out.Null = slices.Repeat([]bool{true}, slots)
		return
	}
	for _, null := range out.Null {
		slots -= vector.Bit(null)
	}
	out.Leaf.(*columns.Leaf).Append(value.Page(0, slots), 0, slots)
}

// startsEntry returns 1 if levels begin an entry of a list or map, or a row if the node is the zero value.
func (b *readNode) startsEntry(rep, def byte) int {
	return vector.Bit(rep <= b.repLevel) & vector.Bit(def >= b.nonEmptyLevel)
}

// findNulls sets out.Null, and returns the number of the node's slots.
func (l *cursor) findNulls(out *vector.Nested, node, list *readNode) (slots int) {
	rep, def, nulls := l.taken.rep, l.taken.def, 0
	for level := list.nonEmptyLevel; level < node.presentLevel; level++ {
		nulls += bytes.Count(def, []byte{level})
	}
	out.Null = out.Null[:0]
	switch {
	case nulls == 0 && list.repLevel == 0: // take has counted the rows
		return max(bytes.Count(rep, []byte{0}), len(def)-len(rep))
	case nulls == 0 && int(list.repLevel) == l.maxRepLevel:
		for level := int(node.presentLevel); level <= l.maxDefLevel; level++ {
			slots += bytes.Count(def, []byte{byte(level)})
		}
		return slots
	}
	null, present := vector.Sized(out.Null, len(def)), node.presentLevel
	if len(rep) == 0 {
		for i, d := range def {
			null[i] = d < present
		}
		slots = len(def)
	}
	for i, r := range rep {
		null[slots] = def[i] < present
		slots += list.startsEntry(r, def[i])
	}
	out.Null = null[:slots*min(nulls, 1)]
	return slots
}

// offsets returns the first child slot for each slot of a list or map, followed by the number of child slots.
func (l levels) offsets(dst []int32, node, outer *readNode, slots int) []int32 {
	dst = vector.Sized(dst, slots+1)
	slot, entries := 0, int32(0)
	for i, r := range l.rep {
		dst[slot] = entries
		slot, entries = slot+outer.startsEntry(r, l.def[i]), entries+int32(node.startsEntry(r, l.def[i]))
	}
	dst[slots] = entries
	return dst
}

// take moves the levels of the next rows to l.taken, and their values to dst. A row may continue in the next page.
func (l *cursor) take(dst *columns.Leaf, rows int) error {
	dst.Reset()
	l.taken = levels{l.taken.rep[:0], l.taken.def[:0]}
	for {
		n, started := l.unread.entriesOf(rows)
		reps := min(n, len(l.unread.rep))
		values := bytes.Count(l.unread.def[:n], []byte{byte(l.maxDefLevel)})
		if !l.kind.absent {
			dst.Append(&l.values.Page, l.nextValue, l.nextValue+values)
		}
		l.taken = levels{append(l.taken.rep, l.unread.rep[:reps]...), append(l.taken.def, l.unread.def[:n]...)}
		l.unread, l.nextValue, rows = levels{l.unread.rep[reps:], l.unread.def[n:]}, l.nextValue+values, rows-started
		switch {
		case len(l.taken.rep) > 0 && l.taken.rep[0] != 0:
			return errLevels
		case len(l.taken.def) > maxPage:
			return fmt.Errorf("a few rows have more than %d elements", maxPage)
		case len(l.unread.def) > 0:
			return nil
		}
		l.freePage()
		if rows == 0 && (l.maxRepLevel == 0 || l.pages.remainingRows == 0) {
			return nil
		}
		if err := l.load(); err != nil {
			return err
		}
	}
}

// entriesOf returns the number of entries before the start of row number rows, and how many rows start in them.
func (l levels) entriesOf(rows int) (entries, started int) {
	if len(l.rep) == 0 {
		return min(rows, len(l.def)), min(rows, len(l.def))
	}
	for started < rows && entries < len(l.rep) {
		end := min(entries+rows-started, len(l.rep))
		entries, started = end, started+bytes.Count(l.rep[entries:end], []byte{0})
	}
	if next := bytes.IndexByte(l.rep[entries:], 0); next >= 0 {
		return entries + next, started
	}
	return len(l.rep), started
}

func (l *cursor) freePage() {
	if l.page != nil {
		l.free(l.page)
	}
	if l.levels != nil {
		putBuffer(l.levels)
	}
	l.page, l.levels, l.unread, l.nextValue = nil, nil, levels{}, 0
}

// load reads the next page.
func (l *cursor) load() error {
	raw, err := l.pages.next()
	if err == nil {
		err = l.pages.load(raw, min(l.maxRepLevel, 1)+min(l.maxDefLevel, 1))
	}
	if err != nil {
		return err
	}
	if raw.rows < 0 && l.kind.absent {
		putBuffer(raw.buf)
		return nil
	}
	if raw.rows < 0 {
		return l.setDictionary(raw)
	}
	l.levels = getBuffer(2 * raw.rows)
	if l.maxRepLevel > 0 {
		if l.unread.rep, err = decodeLevels((*l.levels)[raw.rows:], raw.repLevels, l.maxRepLevel); err != nil {
			return fmt.Errorf("repetition levels: %w", err)
		}
	}
	if l.unread.def, err = decodeLevels((*l.levels)[:raw.rows], raw.defLevels, l.maxDefLevel); err != nil {
		return fmt.Errorf("definition levels: %w", err)
	}
	if l.kind.absent {
		putBuffer(raw.buf)
		return nil
	}
	count := bytes.Count(l.unread.def, []byte{byte(l.maxDefLevel)})
	l.page = idlePages.Get().(*page)
	if err := l.readValues(l.page, raw, count); err != nil {
		return err
	}
	return l.values.setRange(l.page, 0, count)
}

// decodeLevels fills dst.
func decodeLevels(dst, src []byte, maxLevel int) ([]byte, error) {
	width := bits.Len(uint(maxLevel))
	dst, err := decodeRuns(dst[:0], src, width, len(dst))
	for level := maxLevel + 1; err == nil && level < 1<<width; level++ {
		if bytes.IndexByte(dst, byte(level)) >= 0 {
			err = errLevels
		}
	}
	return dst, err
}
