package files

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func decompress(t *testing.T, codec string, packed []byte) []byte {
	t.Helper()
	var r io.Reader
	if codec == "gzip" {
		z, err := gzip.NewReader(bytes.NewReader(packed))
		if err != nil {
			t.Fatal(err)
		}
		z.Multistream(false)
		r = z
	} else {
		z, err := zstd.NewReader(bytes.NewReader(packed))
		if err != nil {
			t.Fatal(err)
		}
		defer z.Close()
		r = z
	}
	text, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestCompressDependsOnlyOnItsInput(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	var text []byte
	for r := rand.New(rand.NewPCG(1, 2)); len(text) < 9<<20; {
		text = fmt.Appendf(text, "%d,row\n", r.IntN(5000))
	}
	for _, codec := range []string{"gzip", "zstd"} {
		for _, size := range []int{0, 1, gzipBlockSize, gzipBlockSize + 1, 4 << 20, len(text)} {
			var results [][]byte
			for threads, writeSize := range map[int]int{1: 1 << 30, 5: 70_001} {
				runtime.GOMAXPROCS(threads)
				z, err := Compress(codec, io.Discard)
				if err != nil {
					t.Fatal(err)
				}
				for range 2 {
					var packed bytes.Buffer
					z.Reset(&packed)
					for p := range slices.Chunk(text[:size], writeSize) {
						if _, err := z.Write(p); err != nil {
							t.Fatal(err)
						}
					}
					if err := z.Close(); err != nil {
						t.Fatal(err)
					}
					results = append(results, packed.Bytes())
				}
			}
			if len(slices.CompactFunc(slices.Clone(results), bytes.Equal)) != 1 {
				t.Errorf("%s of %d bytes depends on the threads or the writes", codec, size)
			}
			if got := decompress(t, codec, results[0]); !bytes.Equal(got, text[:size]) {
				t.Errorf("%s of %d bytes decompresses to %d other bytes", codec, size, len(got))
			}
		}
	}
}
