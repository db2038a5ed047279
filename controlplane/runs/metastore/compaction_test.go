package metastore

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestCompactionKeepsFewFilesAndRewritesLittle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var files []File
		var appended, rewritten int64
		largest := rapid.SampledFrom([]int64{500, 50_000, 1 << 20, 5 << 20}).Draw(t, "largest")
		sizes := rapid.SliceOfN(rapid.Int64Range(largest/10, largest), 1, 8).Draw(t, "sizes")
		for i := range 3000 {
			files = append(files, File{Rows: int64(i), Bytes: sizes[i%len(sizes)]})
			appended += sizes[i%len(sizes)]
			for old := filesToMerge(files); old != nil; old = filesToMerge(files) {
				first, bytes := slices.Index(files, old[0]), Size{}.with(old).Bytes
				files = slices.Replace(files, first, first+len(old), File{Rows: old[0].Rows, Bytes: bytes})
				rewritten += bytes
			}
		}
		if limit := 2*compactionFiles + 8*appended/smallFileBytes; int64(len(files)) > limit || rewritten > 8*appended {
			t.Fatalf("%d files remain, and %d of %d bytes were rewritten", len(files), rewritten, appended)
		}
	})
}
