package state

import (
	"fmt"
	"testing"

	"github.com/runink/runink/pipeline/scratch"
)

func TestStoresBorrowBeforeTheySpill(t *testing.T) {
	const own, shared, valueSize = 64 << 10, 4 << 20, 1 << 10
	disk, reserve := scratch.Dir(t.TempDir()), NewReserve(shared)
	table, tree := New(disk, own, false).Borrowing(reserve), NewTree(disk, own, false).Borrowing(reserve)
	fillTable := func(size int) {
		for i := range size / valueSize {
			key := fmt.Append(nil, i)
			table.Prefetch([][]byte{key, nil})
			table.Find(key)
			table.Set(0, make([]byte, valueSize), Never)
		}
	}
	for i := range shared / 2 / valueSize {
		tree.Find(fmt.Appendf(nil, "%06d", i))
		tree.Set(0, make([]byte, valueSize))
	}
	if _, spilled := tree.Usage(); spilled > 0 {
		t.Errorf("the tree spilled %d bytes while the reserve had memory", spilled)
	}
	tree.Clear()
	fillTable(shared * 3 / 4)
	if _, spilled := table.Usage(); spilled > 0 {
		t.Errorf("the table spilled %d bytes after the tree was cleared", spilled)
	}
	fillTable(2 * shared)
	if memory, spilled := table.Usage(); memory > own+shared || spilled == 0 {
		t.Errorf("the table has %d bytes in memory and %d on disk", memory, spilled)
	}
	must(table.Close())
	must(tree.Close())
	if free := reserve.free.Load(); free != shared {
		t.Errorf("the reserve has %d bytes after its stores were closed, want %d", free, shared)
	}
}
