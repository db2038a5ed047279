package checkpoint

import (
	"strings"
	"testing"
)

func TestChangesHideStoredExpressions(t *testing.T) {
	const plain, tree = "n int64 = sum(a)", `n int64 = sum(sql_tree("BIGINT", ["abs", "BIGINT", "BIGINT", a], [0]))`
	for _, pair := range [][]string{{plain, tree}, {tree, plain}, {tree, strings.Replace(tree, "abs", "-", 1)}} {
		got := columnChanges("q", pair[:1], pair[1:])
		if len(got) != 1 || got[0].State != Lost || strings.Contains(got[0].Reason, "sql_tree") {
			t.Errorf("%q: got %v", pair, got)
		}
	}
}
