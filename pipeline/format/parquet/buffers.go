package parquet

import (
	"math/bits"
	"sync"

	"github.com/parquet-go/bitpack"

	"github.com/runink/runink/pipeline/vector"
)

// Buffers are pooled across all files, because getting fresh memory from the kernel takes longer than decompressing
// a page.
var buffers [classesPerDoubling * 64]sync.Pool // of *[]byte, by size class

const classesPerDoubling = 4

// sizeClass returns the pool index for a size, and the capacity of that pool's buffers.
func sizeClass(size int) (class, capacity int) {
	shift := max(bits.Len(uint(size))-3, 8)
	steps := (size + 1<<shift - 1) >> shift
	return classesPerDoubling*(shift-8) + steps, steps << shift
}

// getBuffer returns a buffer with undefined contents. It prefers an idle one of a slightly larger class to new memory.
func getBuffer(size int) *[]byte {
	class, capacity := sizeClass(size + bitpack.PaddingInt32) // see codeCursor
	for larger := range classesPerDoubling + 1 {
		if b, ok := buffers[class+larger].Get().(*[]byte); ok {
			*b = (*b)[:size]
			return b
		}
	}
	return new(vector.Allocate[byte](size, capacity))
}

func putBuffer(b *[]byte) {
	class, _ := sizeClass(cap(*b))
	buffers[class].Put(b)
}
