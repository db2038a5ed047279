package postgres

import (
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
)

// insertTuples holds the values 7 and a text of 64 bytes.
var insertTuples = []byte("N\x00\x02t\x00\x00\x00\x017t\x00\x00\x00\x40" + strings.Repeat("x", 64))

func TestChangesDoNotAllocate(t *testing.T) {
	encoder := newRowEncoder([]sourceColumn{{name: "id", typ: pgType{name: "int4"}}, {name: "v"}}, "", nil)
	b := &binding{capture: &capture{changes: &connector.Changes{}}, encoder: encoder, byKey: true, valueSlots: firstSlots(2), keySlots: firstSlots(1), unreadSlot: -1}
	var arena tupleArena
	if n := testing.AllocsPerRun(100, func() {
		arena.reset()
		b.changes.Reset()
		m, err := arena.decodeRow(insertTuples, 2, 2)
		if err == nil {
			err = b.write(m.before, m.after)
		}
		if err != nil {
			t.Fatal(err)
		}
	}); n > 0 {
		t.Errorf("a change takes %v allocations", n)
	}
}

func FuzzDecodeRow(f *testing.F) {
	f.Add(insertTuples)
	f.Add(insertTuples[:20])
	f.Add([]byte("K\x00\x02nnN\x00\x02uu"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if m, err := new(tupleArena).decodeRow(data, 2, 3); err == nil && m.after != nil && m.after[2] != nil {
			t.Errorf("the padding is %q", m.after[2])
		}
	})
}
