package slicesx

import (
	"reflect"
	"slices"
	"strconv"
	"testing"
)

func TestResults(t *testing.T) {
	s := []int{3, 2, 3, 4}
	even := func(n int) bool { return n%2 == 0 }
	for name, c := range map[string]struct{ got, want any }{
		"Map":                  {Map(s, strconv.Itoa), []string{"3", "2", "3", "4"}},
		"Map of nil":           {Map(nil, strconv.Itoa), []string{}},
		"Without":              {Without(s, even), []int{3, 3}},
		"Filter":               {Filter(s, even), []int{2, 4}},
		"Filter of nil":        {Filter([]int(nil), even), []int(nil)},
		"First":                {First(s, even), 2},
		"First without match":  {First(s[:1], even), 0},
		"AppendNew":            {AppendNew([]int{1}, 2), []int{1, 2}},
		"AppendNew of a known": {AppendNew([]int{1}, 1), []int{1}},
		"Distinct":             {Distinct(s, []int{1, 4}), []int{1, 2, 3, 4}},
		"Distinct of one list": {Distinct(s), []int{2, 3, 4}},
		"Distinct of nothing":  {Distinct([]int{}), []int(nil)},
	} {
		if !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("%s = %#v, want %#v", name, c.got, c.want)
		}
	}
	if !slices.Equal(s, []int{3, 2, 3, 4}) {
		t.Errorf("the input has changed to %v", s)
	}
}
