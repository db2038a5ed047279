package rawjson_test

import (
	"fmt"
	"testing"

	"github.com/runink/runink/internal/types/rawjson"
)

func TestParts(t *testing.T) {
	for _, tt := range []struct {
		json, want string
		ok         bool
	}{
		{`{}`, ``, true},
		{` { } `, ``, true},
		{`{"a":1,"b" : "x\"},]" , "c":{"d":[1,{"e":"]"}]} }`, `"a"=1 "b"="x\"},]" "c"={"d":[1,{"e":"]"}]} `, true},
		{`[]`, ``, true},
		{` [ 1 , "a,]" ,[2,3],{"b":4}]`, `1 "a,]" [2,3] {"b":4} `, true},
		{``, ``, false},
		{`5`, ``, false},
		{`{"a"`, ``, false},
		{`{"a":`, `"a"= `, false},
		{`{"a":1`, `"a"=1 `, false},
		{`{a:1}`, ``, false},
		{`[`, ``, false},
		{`[1`, `1 `, false},
		{`["a\`, `"a\ `, false},
	} {
		var got string
		ok := rawjson.Members([]byte(tt.json), func(name, value []byte) bool {
			got += fmt.Sprintf("%s=%s ", name, value)
			return true
		}) || rawjson.Elements([]byte(tt.json), func(value []byte) bool {
			got += fmt.Sprintf("%s ", value)
			return true
		})
		if ok != tt.ok || got != tt.want {
			t.Errorf("%s: got %q, %t; want %q, %t", tt.json, got, ok, tt.want, tt.ok)
		}
	}
	rawjson.Members([]byte(`{"a":1,"b":2}`), func(name, _ []byte) bool {
		if string(name) != `"a"` {
			t.Errorf("f was called with %s after it returned false", name)
		}
		return false
	})
}
