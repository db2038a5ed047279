package columns

import (
	"math"
	"slices"
	"unicode/utf8"
	"unsafe"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/vector"
)

// Tree holds the nested values of one part of a file. It is reused for later parts.
type Tree struct {
	Root   *vector.Nested
	Leaves []*Leaf
	status byte // the worst status of the scalars that have been printed
}

// Leaf collects the scalars of one column of a Tree. It implements vector.Leaf.
type Leaf struct {
	tree    *Tree
	column  Column
	page    Page
	own     Values
	index   []int32
	present []byte
	slots   []int32 // the result of page.slots; empty until JSON is needed
	vector  vector.Vector
	text    []byte
}

// AddLeaf adds a leaf whose values have kind k.
func (t *Tree) AddLeaf(k Kind) *Leaf {
	l := &Leaf{tree: t, column: Column{Form: k.Form, Kind: k, vectorType: vector.TypeOf(k.Type), inFile: true, missingIsNull: true, canDefer: true}}
	t.Leaves = append(t.Leaves, l)
	return l
}

// Reset removes all values.
func (l *Leaf) Reset() {
	l.own.Reset(&l.column.Kind)
	l.own.ValidUTF8, l.page, l.index, l.slots = true, Page{Values: &l.own}, l.index[:0], l.slots[:0]
}

// Append adds the non-null values [from, to) of a page. It copies them, unless all values so far are in the same
// dictionary.
func (l *Leaf) Append(src *Page, from, to int) {
	if from == to {
		return
	}
	if isEmpty := len(l.index)+len(l.own.N) == 0 && len(l.own.Offsets) <= 1; src.Index != nil && (isEmpty || l.page.Values == src.Values) {
		l.index = append(l.index, src.Index[from:to]...)
		l.page = Page{Values: src.Values, Index: l.index, Dictionary: src.Dictionary}
		return
	}
	for _, i := range l.page.Index {
		l.own.appendRange(l.page.Values, int(i), int(i)+1)
	}
	l.page = Page{Values: &l.own}
	if src.Index == nil {
		l.own.appendRange(src.Values, from, to)
		return
	}
	for _, i := range src.Index[from:to] {
		l.own.appendRange(src.Values, int(i), int(i)+1)
	}
}

func (v *Values) appendRange(src *Values, from, to int) {
	if v.Offsets != nil {
		shift := uint32(len(v.Data)) - src.Offsets[from]
		v.Data, v.ValidUTF8 = append(v.Data, src.Data[src.Offsets[from]:src.Offsets[to]]...), v.ValidUTF8 && src.ValidUTF8
		if len(v.Data) > math.MaxInt32 {
			panic("nested strings exceed 2 GiB") // readers turn the panic into an error
		}
		for _, end := range src.Offsets[from+1 : to+1] {
			v.Offsets = append(v.Offsets, end+shift)
		}
		return
	}
	if from < len(src.Hi) {
		v.Hi = append(vector.Grown(v.Hi, len(v.N)), src.Hi[from:min(to, len(src.Hi))]...)
	}
	if src.Nsec != nil {
		v.Nsec = append(v.Nsec, src.Nsec[from:to]...)
	}
	v.N = append(v.N, src.N[from:to]...)
}

// Finish distributes the values over the slots that are not null. nulls may be empty.
func (l *Leaf) Finish(slots int, nulls []bool) {
	l.page.To = slots
	if len(nulls) > 0 {
		present := vector.Sized(l.present, len(nulls))
		for i, null := range nulls {
			present[i] = byte(vector.Bit(!null))
		}
		l.present, l.page.Present = present, present
	}
	l.vector.Defer(l.column.vectorType.Kind, vector.Deferred{Pending: l, Place: vector.Place{To: slots}}, nil)
}

// FillAll implements vector.Pending.
func (l *Leaf) FillAll(out *vector.Vector, at vector.Place) {
	w := filler{column: &l.column, part: &Rows{}, out: out}
	w.fill([]*Page{&l.page}, at.To)
}

// Column implements vector.Leaf.
func (l *Leaf) Column() *vector.Vector { return &l.vector }

func (l *Leaf) valueAt(slot int32) int32 {
	if len(l.slots) == 0 {
		l.slots = l.page.slots(l.slots, 0, l.page.To)
	}
	return l.slots[slot]
}

// AppendJSON implements vector.Leaf.
func (l *Leaf) AppendJSON(dst []byte, slot int32) []byte {
	status := NestedHasNull
	if i := l.valueAt(slot); i >= 0 {
		dst, status = l.column.Kind.AppendJSON(dst, l.page.Values, i)
	} else {
		dst = append(dst, "null"...)
	}
	l.tree.status = max(l.tree.status, status)
	return dst
}

// AppendKey implements vector.Leaf. Keys that are not strings are formatted as in CSV.
func (l *Leaf) AppendKey(dst []byte, slot int32) []byte {
	var err error
	if l.text, err = l.column.Kind.AppendText(l.text[:0], l.page.Values, l.valueAt(slot)); err != nil || !utf8.Valid(l.text) {
		l.tree.status = NestedInvalid
	}
	return rawjson.AppendString(dst, unsafe.String(unsafe.SliceData(l.text), len(l.text)))
}

// mayBeInvalid reports whether a value may have no JSON form, which only printing it would show.
func mayBeInvalid(n *vector.Nested) bool {
	if l, ok := n.Leaf.(*Leaf); ok {
		return n.Type == "json" || n.Type == "string" && !l.page.Values.ValidUTF8
	}
	return n.Type == plan.Map && plan.IsFloat(n.Children[0].Type) || slices.ContainsFunc(n.Children, mayBeInvalid)
}

// Page returns the values as rows [from, to) of column c. They become JSON text unless c can pass them on as they are.
func (t *Tree) Page(c *Column, from, to int) Page {
	if c.canDefer && c.acceptsAllNested() && c.nullMarkers == nil && (len(t.Root.Null) == 0 || c.allowsNull()) && !mayBeInvalid(t.Root) {
		return Page{From: from, To: to, Tree: t.Root}
	}
	v, present := &Values{Offsets: []uint32{0}}, make([]byte, to-from)
	for slot := range int32(to - from) {
		if t.Root.IsNull(slot) {
			continue
		}
		t.status = NestedValid
		if v.Data = t.Root.AppendJSON(v.Data, slot); len(v.Data) > math.MaxInt32 {
			panic("nested values exceed 2 GiB") // readers turn the panic into an error
		}
		v.AppendText()
		v.Status, present[slot] = append(v.Status, t.status), 1
	}
	return Page{From: from, To: to, Values: v, Present: present}
}
