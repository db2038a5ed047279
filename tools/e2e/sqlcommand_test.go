//go:build cluster

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

//test:covers cmd/runink
func TestSQLCommandOnCluster(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	if _, err := c.Run(ctx, "herd", "put", "queries"); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "sales.csv"), []byte("shop,n\nA,1\nB,\nA,2\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	const query, csv = "SELECT shop, sum(n) * ${k} AS n FROM sales GROUP BY 1 ORDER BY 1", "shop,n\nA,6\nB,\n"
	for _, tt := range []struct {
		args []string
		want string
	}{
		{[]string{query}, "shop  n\nA     6\nB     -\n"},
		{[]string{query, "--format", "csv"}, csv},
		{[]string{query, "--out", filepath.Join(dir, "out.csv")}, ""},
		{[]string{"EXPLAIN ANALYZE " + query}, "ROWS"},
		{[]string{"SELECT 1 AS one"}, "one\n1\n"},
	} {
		out, err := c.Run(ctx, append([]string{"sql", "--herd", "queries", "--dir", dir, "--param", "k=2"}, tt.args...)...)
		if err != nil || !strings.Contains(out, tt.want) {
			t.Errorf("%q: got %q, %v; want %q", tt.args, out, err, tt.want)
		}
	}
	if got, err := os.ReadFile(filepath.Join(dir, "out.csv")); err != nil || string(got) != csv {
		t.Errorf("--out wrote %q, %v; want %q", got, err, csv)
	}
}
