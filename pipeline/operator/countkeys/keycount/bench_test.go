package keycount

import "testing"

// BenchmarkRepeated stores and counts three million distinct two-integer keys on one worker.
func BenchmarkRepeated(b *testing.B) {
	const rows = 3_000_000
	c, keys := NewColumns(2), make([]Key, 500)
	for b.Loop() {
		r := Repeated(Limits{Workers: 1, KeyBytes: 64 << 20, TableBytes: 32 << 20}, false)
		for row := 0; row < rows; row += len(keys) {
			for i := range keys {
				keys[i].Set(Hash{}.Int(&c[0], uint64(i)).Int(&c[1], uint64(row)))
			}
			if err := r.Add(0, 0, keys); err != nil {
				b.Fatal(err)
			}
		}
		wantCount(b, r, 0)
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/rows, "ns/key")
}
