package sql_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

// In each query, the first batch takes many minutes and has no result.
func TestJoinWithoutMatchesCanBeCancelled(t *testing.T) {
	const never = "md5(repeat(a.n || '-' || b.n, 500)) = 'x'"
	for name, query := range map[string]string{
		"no key":       "SELECT a.n FROM t a JOIN t b ON " + never,
		"frequent key": "SELECT a.n FROM t a JOIN t b ON a.n % 2 = b.n % 2 AND " + never,
		"range":        "SELECT a.n FROM t a JOIN t b ON a.n < b.n AND " + never,
		"semi join":    "SELECT a.n FROM t a WHERE EXISTS (FROM t b WHERE " + never + ")",
	} {
		t.Run(name, func(t *testing.T) {
			r := compileWithData(t, queryToFile, "q.sql", "WITH t AS (FROM range(20000) r(n)) "+query)
			if r.Diags.HasErrors() {
				t.Fatal(r.Diags.Render())
			}
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if _, err := local.Run(ctx, r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v", err)
			}
		})
	}
}
