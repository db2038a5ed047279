package engine

import (
	"math/rand/v2"
	"testing"

	"github.com/runink/runink/pipeline/scratch"
)

// With little memory the hashes go to disk, and a bucket is counted in several shares.
func TestCountOfKeys(t *testing.T) {
	const different = 400_000
	random, chunk := rand.New(rand.NewPCG(1, 2)), &keyHashes{}
	for range different {
		chunk.hashes = append(chunk.hashes, keyHash{random.Uint64(), random.Uint64() | 1})
	}
	for range 5000 {
		chunk.hashes = append(chunk.hashes, chunk.hashes[0])
	}
	for name, room := range map[string]Room{"in memory": {}, "on disk": {Scratch: scratch.Folder(t.TempDir()), Memory: 256 << 10}} {
		total := (&countKeys{}).Total(room).(*keyTotal)
		for range 2 {
			if err := total.Merge(chunk); err != nil {
				t.Fatal(err)
			}
		}
		if n, err := total.count(); n != different || err != nil || (total.file != nil) != (room.Scratch != nil) {
			t.Errorf("%s: %d keys, %v, with the file %v", name, n, err, total.file)
		}
		if err := total.Close(); err != nil {
			t.Error(err)
		}
	}
}
