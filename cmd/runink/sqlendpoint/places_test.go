package sqlendpoint

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
)

func TestPlacesAreSharedAmongHerds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlaces(3)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var order []string
		releases := map[string][]func(){}
		for _, herd := range []string{"a", "a", "a", "a", "a", "b", "b", "c", "d", "e"} {
			go func() {
				if release, ok := p.take(ctx, herd); ok {
					order = append(order, herd)
					releases[herd] = append(releases[herd], release)
				}
			}()
			synctest.Wait()
		}
		expect := func(when string, want ...string) {
			t.Helper()
			if !slices.Equal(order, want) {
				t.Fatalf("%s, places went to %v, want %v", when, order, want)
			}
			order = nil
		}
		release := func(herds ...string) {
			for _, herd := range herds {
				free := releases[herd][0]
				releases[herd] = releases[herd][1:]
				free()
				synctest.Wait()
			}
		}
		expect("at first", "a", "a", "a", "b", "c", "d")
		release("c")
		expect("below twice the limit", "e")
		release("d", "e", "a")
		expect("at the limit")
		release("b")
		expect("when b holds none", "b")
		release("a", "a")
		expect("below the limit", "a", "a")
		cancel()
		synctest.Wait()
		release("a", "a", "b")
		expect("after b has stopped waiting")
		if p.total != 0 || len(p.held)+len(p.waiting) != 0 {
			t.Errorf("left over: %+v", p)
		}
	})
}
