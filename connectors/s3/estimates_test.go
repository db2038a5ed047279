package s3

import (
	"fmt"
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

func testEstimates(t *testing.T, b *bucket) {
	connectortest.InstallConnector(t, "s3")
	t.Setenv("AWS_ACCESS_KEY_ID", b.server.Key)
	t.Setenv("AWS_SECRET_ACCESS_KEY", b.server.Secret)
	at := func(key string) string {
		return fmt.Sprintf(`"s3://%s/%s", endpoint=%q`, b.name, key, b.server.Endpoint)
	}
	const rows = 700_000 // A file of this size is sampled only in part.
	dsl := fmt.Sprintf(`Feature: F

@step("sql", name=rows, on_error=fail)
When rows are made
  """
  SELECT i AS id, i %% 50 AS kind, i %% 20 // 2 AS part, md5(i::text) AS filler FROM range(%d) r(i)
  """
`, rows)
	for i, key := range []string{"one.csv", "one.parquet", "parts/part={part}/rows.parquet"} {
		dsl += fmt.Sprintf("\n@sink(%s, name=s%d, from=rows, on_error=fail)\n", at(key), i)
	}
	if _, err := connectortest.Run(t, t.TempDir(), dsl); err != nil {
		t.Fatal(err)
	}
	connectortest.CheckEstimates(t, at("one.parquet"), map[string]float64{
		"SELECT id + 1 FROM t": rows, "SELECT DISTINCT kind FROM t": 50, "SELECT id FROM t WHERE id < 0": 1,
	})
	connectortest.CheckEstimates(t, at("one.csv"), map[string]float64{
		"SELECT id + 1 FROM t": rows, "SELECT DISTINCT kind FROM t": 50, "SELECT id FROM t WHERE kind = 7": rows / 50,
	})
	connectortest.CheckEstimates(t, at("parts/*/*.parquet")+", hive_partitioning=true", map[string]float64{
		"SELECT id + 1 FROM t": rows, "SELECT id FROM t WHERE part < 5": rows / 2,
	})
}
