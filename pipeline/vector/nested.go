package vector

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Nested holds a sequence of lists, structs or maps by column, or is one of those columns. Its values are addressed by
// slot, and slot -1 is null. Steps see nested values as JSON text, which is produced only if they need more than a
// member or the elements.
type Nested struct {
	// Type is plan.List, plan.Struct, plan.Map, or the plan type of a leaf.
	Type string
	// Name is the name of a struct's member, and Key is that name as a JSON key, with its colon.
	Name string
	Key  []byte
	// Children holds the members of a struct, which share its slots, the elements of a list, or the keys and values
	// of a map.
	Children []*Nested
	// The list or map in slot i has the child slots [Offsets[i], Offsets[i+1]).
	Offsets []int32
	Null    []bool // empty if there is no null
	Leaf    Leaf
}

// Leaf holds the scalars of a Nested.
type Leaf interface {
	// Column returns the values as a deferred column whose records are the slots.
	Column() *Vector
	// AppendJSON appends a value, which may be null.
	AppendJSON(dst []byte, slot int32) []byte
	// AppendKey appends a value as a JSON string.
	AppendKey(dst []byte, slot int32) []byte
}

// IsNull reports whether the value in a slot is null.
func (n *Nested) IsNull(slot int32) bool { return slot < 0 || len(n.Null) > 0 && n.Null[slot] }

// Find returns the column of the member at path, and replaces each slot with the slot of its member. It returns nil,
// and leaves the slots undefined, if the path needs the lenient rules for JSON text.
func (n *Nested) Find(path []string, slots []int32) *Nested {
	for k, key := range path {
		switch index, isIndex := ListIndex(key); {
		case n.Type == plan.Struct && !isIndex:
			at := slices.IndexFunc(n.Children, func(c *Nested) bool { return c.Name == key })
			if at < 0 || slices.ContainsFunc(n.Children, func(c *Nested) bool { return strings.Contains(c.Name, ".") }) {
				return nil
			}
			n = n.Children[at]
		case n.Type == plan.List && isIndex:
			for i, slot := range slots {
				if slots[i] = -1; slot >= 0 && index < n.Offsets[slot+1]-n.Offsets[slot] {
					slots[i] = n.Offsets[slot] + index
				}
			}
			n = n.Children[0]
		case n.Type == plan.Map && !isIndex && k == len(path)-1 && n.Children[0].Type == "string":
			n.findKey(key, slots)
			n = n.Children[1]
		default:
			return nil
		}
	}
	return n
}

// ListIndex parses a key of a member path that selects an element of a list.
func ListIndex(key string) (index int32, ok bool) {
	if key == "" || key[0]-'0' > 9 || key[0] == '0' && key != "0" {
		return 0, false
	}
	n, err := strconv.ParseInt(key, 10, 32)
	return int32(n), err == nil
}

func (n *Nested) findKey(key string, slots []int32) {
	var keys Vector
	keys.Load(n.Children[0].Leaf.Column(), nil)
	for i, slot := range slots {
		if slots[i] = -1; slot < 0 {
			continue
		}
		for entry := n.Offsets[slot]; entry < n.Offsets[slot+1]; entry++ {
			if keys.String(int(entry)) == key {
				slots[i] = entry
				break
			}
		}
	}
}

// LoadLeaf sets v to the scalars in the given slots of a leaf.
func (n *Nested) LoadLeaf(v *Vector, slots []int32) {
	if len(slots) > 0 && !slices.Contains(slots, -1) {
		v.Load(n.Leaf.Column(), slots)
		return
	}
	var all Vector
	all.Load(n.Leaf.Column(), nil)
	v.PickOrNull(&all, slots)
}

// LoadJSON sets v to the JSON text of the values in the given slots.
func (n *Nested) LoadJSON(v *Vector, slots []int32) {
	v.Reset(Text, len(slots))
	for i, slot := range slots {
		switch start := len(v.Data); {
		case n.IsNull(slot):
			v.SetNull(i)
		case i > 0 && slot == slots[i-1]: // a join or an explode has repeated the row
			v.N[i] = v.N[i-1]
		default:
			v.Data = n.AppendJSON(v.Data, slot)
			v.EndText(i, start)
		}
	}
}

// maxJSON limits the text of a list or map, because a few bytes in a file can expand to a huge value.
const maxJSON = 128 << 20

// AppendJSON appends the JSON text of a value. It panics with a *FetchError if the text is too long.
func (n *Nested) AppendJSON(dst []byte, slot int32) []byte {
	switch {
	case n.Leaf != nil:
		return n.Leaf.AppendJSON(dst, slot)
	case n.IsNull(slot):
		return append(dst, "null"...)
	case n.Type == plan.Struct:
		separator := byte('{')
		for _, c := range n.Children {
			dst, separator = c.AppendJSON(append(append(dst, separator), c.Key...), slot), ','
		}
		return append(dst, '}')
	}
	brackets, start, isMap := "[]", len(dst), n.Type == plan.Map
	if isMap {
		brackets = "{}"
	}
	dst = append(dst, brackets[0])
	for entry := n.Offsets[slot]; entry < n.Offsets[slot+1]; entry++ {
		if entry > n.Offsets[slot] {
			dst = append(dst, ',')
		}
		if isMap {
			dst = append(n.Children[0].Leaf.AppendKey(dst, entry), ':')
		}
		if dst = n.Children[len(n.Children)-1].AppendJSON(dst, entry); len(dst)-start > maxJSON {
			panic(&FetchError{fmt.Errorf("nested value exceeds %d MiB", maxJSON>>20)})
		}
	}
	return append(dst, brackets[1])
}
