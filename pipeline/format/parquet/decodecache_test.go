package parquet

import (
	"errors"
	"runtime"
	"strconv"
	"testing"
)

func TestDecodeCache(t *testing.T) {
	var (
		cache decodeCache[int]
		fills int
	)
	decode := func(text string) (*int, error) {
		return cache.decode([]byte(text), func(n *int) (err error) {
			fills++
			*n, err = strconv.Atoi(text)
			return err
		})
	}
	var inUse []*int
	for want := range 4 * len(cache.slots) { // Many share a slot.
		first, errFirst := decode(strconv.Itoa(want))
		again, errAgain := decode(strconv.Itoa(want))
		if err := errors.Join(errFirst, errAgain); err != nil || *first != want || again != first || fills != want+1 {
			t.Fatalf("decoding %d twice made %d calls in total, and gave %v, %v and %v", want, fills, first, again, err)
		}
		inUse = append(inUse, first)
	}
	for range 2 {
		if _, err := decode("x"); !errors.Is(err, strconv.ErrSyntax) {
			t.Errorf("invalid bytes gave %v", err)
		}
	}
	runtime.KeepAlive(inUse)
	runtime.GC()
	for i := range cache.slots {
		if cache.slots[i].Value() != nil {
			t.Errorf("slot %d keeps an unused value alive", i)
		}
	}
}
