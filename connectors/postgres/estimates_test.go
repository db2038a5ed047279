package postgres

import (
	"fmt"
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

func testEstimates(t *testing.T, s *schema) {
	s.install(t)
	const rows = 400_000 // more than a sample holds
	s.exec(t, fmt.Sprintf("CREATE TABLE %s.large AS SELECT i AS id, i %% 50 AS kind, repeat(md5(i::text), 2) AS filler FROM generate_series(1, %d) i", s.name, rows))
	connectortest.CheckEstimates(t, fmt.Sprintf(`"postgres://%s/postgres", table="%s.large"`, s.server.Address, s.name), map[string]float64{
		"SELECT id + 1 FROM t": rows, "SELECT DISTINCT kind FROM t": 50, "SELECT id FROM t WHERE kind = 7": rows / 50,
	})
}
