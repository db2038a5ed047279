package sqlendpoint

import (
	"testing"

	"github.com/runink/runink/pipeline/sql/syntax"
)

// A parameter must stay one constant, whatever bytes it has.
func FuzzParamExpression(f *testing.F) {
	for _, oid := range []uint32{16, 17, 18, 20, 25, 26, 114, 700, 705, 1007, 1009, 1082, 1083, 1114, 1186, 1231, 1700, 2950, 3802} {
		for _, value := range []string{"", "-1.5", "1) OR (true", `\'; --`, "\x00\x00\x00\x00\x00\x00\x00\x02"} {
			f.Add(oid, false, []byte(value))
			f.Add(oid, true, []byte(value))
		}
	}
	f.Fuzz(func(t *testing.T, oid uint32, isBinary bool, value []byte) {
		text, err := paramExpression(oid, isBinary, value)
		if err != nil {
			return
		}
		x, err := syntax.ParseExpression(text, 0)
		if cast, ok := x.(*syntax.Cast); ok {
			x = cast.X
		}
		if _, ok := x.(*syntax.Literal); !ok {
			t.Errorf("%s is not a constant (%v)", text, err)
		}
	})
}
