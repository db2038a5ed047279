package barn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// Find must agree with reading every record, before and after it has built its index.
func TestFindDuringWritesAndRollbacks(t *testing.T) {
	finder := Finder[[]string]{Prefix: "/t/", Terms: func(record []string) []string { return record[1:] }}
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		term := func() string { return []string{"a", "b", "<c>", `"d"`, "ab"}[r.IntN(5)] }
		tx := &Tx{kv: newMap(), index: 1}
		for range 200 {
			switch key := fmt.Sprint("/t/", r.IntN(6)); r.IntN(8) {
			case 0, 1:
				tx.Delete(key)
			case 2:
				tx.rollbackTo(max(0, len(tx.undo)-r.IntN(8)))
			default:
				if err := Put(tx, key, []string{term(), term(), key}); err != nil {
					t.Fatal(err)
				}
			}
			wanted := []string{term(), term()}
			all, err := List[[]string](tx, "/t/")
			if err != nil {
				t.Fatal(err)
			}
			want := slices.DeleteFunc(all, func(record []string) bool { return !slices.Contains(wanted, record[1]) })
			if got, err := finder.Find(tx, wanted...); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("seed %d, terms %q: got %q, %v, want %q", seed, wanted, got, err, want)
			}
		}
	}
}
