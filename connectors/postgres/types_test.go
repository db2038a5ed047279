package postgres

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

// Without a contract, the last row's values are preserved, regardless of the values in the first rows.
func testDeclaredTypes(t *testing.T, s *schema) {
	s.install(t)
	dir := t.TempDir()
	run := func() (string, error) {
		const dsl = "@source(\"postgres://%s/postgres\", table=declared.t, name=\"in\", on_error=fail)\n\n@step(\"filter\", where=\"n == 0\", on_error=fail)\n\n@sink(\"file://out.jsonl\", name=\"out\")\n"
		if _, err := connectortest.Run(t, dir, fmt.Sprintf(dsl, s.server.Address)); err != nil {
			return "", err
		}
		out, err := os.ReadFile(filepath.Join(dir, "out.jsonl"))
		return string(out), err
	}
	s.exec(t, `CREATE TABLE declared.t (n int, wide numeric, narrow numeric, whole numeric, price money, at timestamptz, local timestamp, day date, code text, word text);
		INSERT INTO declared.t SELECT n, 1.5, 1.5, 1, 1, NULL, '2024-05-31 08:15:00', NULL, '1.1', '1' FROM generate_series(1, 20000) n;
		INSERT INTO declared.t VALUES (0, 12345678901234567.89, 1234567890123456.78, 9007199254740993, 12.5, '2024-05-31 08:15:00.5+02', '2024-05-31 08:15:00.25', '2024-05-31', '1.10', 'NA')`)
	const want = `{"n":0,"wide":12345678901234567.89,"narrow":1234567890123456.78,"whole":9007199254740993,"price":12.50,"at":"2024-05-31T06:15:00.5Z",` +
		`"local":"2024-05-31T08:15:00.25","day":"2024-05-31","code":"1.10","word":"NA"}` + "\n"
	if got, err := run(); err != nil || got != want {
		t.Errorf("error: %v; got\n%swant\n%s", err, got, want)
	}
	s.exec(t, `DROP TABLE declared.t; CREATE TABLE declared.t (n int, total numeric(10,2), list int[]); INSERT INTO declared.t VALUES (1, 1, '{1}'), (0, 'NaN', '{1}')`)
	if got, err := run(); err == nil || !strings.Contains(err.Error(), "total") {
		t.Errorf("run with NaN = %s, %v; want an error in column total", got, err)
	}
}
