package mapsx

import (
	"fmt"
	"testing"
)

func TestSortedListsKeysFirst(t *testing.T) {
	m, got := map[string]int{"c": 3, "a": 1, "b": 2, "d": 4}, ""
	for key, value := range Sorted(m) {
		if key == "d" {
			break
		}
		got += fmt.Sprint(key, value)
		m["aa"] = 9
		delete(m, "b")
	}
	if want := "a1b0c3"; got != want {
		t.Errorf("visited %s, want %s", got, want)
	}
}

func TestMapsAreMadeOnce(t *testing.T) {
	var m map[string]map[int]bool
	Set(&m, "a", SetOf([]int{1}))
	Init(&m)
	Inner(m, "a")[2] = true
	Inner(m, "b")[3] = true
	if got, want := fmt.Sprint(m), "map[a:map[1:true 2:true] b:map[3:true]]"; got != want {
		t.Errorf("m = %s, want %s", got, want)
	}
}
