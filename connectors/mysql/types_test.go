package mysql

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

// Without a contract, the last row's values are preserved, regardless of the values in the first rows.
func testDeclaredTypes(t *testing.T, s *testDB) {
	columns := []struct{ kind, first, last, want string }{
		{"int PRIMARY KEY", "1", "99999", "99999"},
		{"varchar(9)", "'1.1'", "'1.10'", `"1.10"`},
		{"text", "'1'", "'NA'", `"NA"`},
		{"text", "'[1]'", "'[ 1 ]'", `"[ 1 ]"`},
		{"decimal(20,4)", "1.5", "1234567890123456.7891", "1234567890123456.7891"},
		{"decimal(20,4)", "1.5", "-12345678901234.5678", "-12345678901234.5678"},
		{"decimal(18,2)", "1", "1234567890123456.70", "1234567890123456.70"},
		{"decimal(10,0)", "NULL", "7", "7"},
		{"bigint unsigned", "1", "9223372036854775807", "9223372036854775807"},
		{"bigint unsigned", "1", "18446744073709551615", "18446744073709551615"},
		{"bit(64)", "1", "18446744073709551615", "18446744073709551615"},
		{"bit(1)", "0", "1", "1"},
		{"double", "1", "0.1", "0.1"},
		{"datetime(3)", "NULL", "'2024-05-31 08:15:00.25'", `"2024-05-31T08:15:00.25"`},
		{"datetime", "'2024-05-31'", "'2024-05-31 08:15:00'", `"2024-05-31T08:15:00"`},
		{"date", "NULL", "'2024-05-31'", `"2024-05-31"`},
		{"json", "'[1]'", `'{"a":1}'`, `{"a":1}`},
		{"point", "NULL", "NULL", "null"},
	}
	var definitions, first, last, want []string
	for i, c := range columns {
		definitions, want = append(definitions, fmt.Sprintf("c%d %s", i, c.kind)), append(want, fmt.Sprintf(`"c%d":%s`, i, c.want))
		first, last = append(first, c.first), append(last, c.last)
	}
	s.exec(t, "CREATE TABLE t ("+strings.Join(definitions, ", ")+")", "INSERT INTO t VALUES ("+strings.Join(first, ", ")+")")
	for n := 1; n < 1<<13; n *= 2 {
		s.exec(t, fmt.Sprintf("INSERT INTO t SELECT c0 + %d, %s FROM t", n, strings.Join(first[1:], ", ")))
	}
	s.exec(t, "INSERT INTO t VALUES ("+strings.Join(last, ", ")+")")
	connectortest.InstallConnector(t, "mysql")
	writeOptionFile(t, "[client]\nuser="+s.server.User+"\npassword="+s.server.Password+"\n")
	const dsl = "@source(\"mysql://%s/shop\", %s, name=\"in\", on_error=fail)\n\n@step(\"filter\", where=\"c0 == 99999\", on_error=fail)\n\n@sink(\"file://out.jsonl\", name=\"out\", on_error=fail)\n"
	for _, source := range []string{"table=t", `query="SELECT * FROM t"`} {
		dir := t.TempDir()
		if _, err := connectortest.Run(t, dir, fmt.Sprintf(dsl, s.server.Address, source)); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(filepath.Join(dir, "out.jsonl")); err != nil || string(got) != "{"+strings.Join(want, ",")+"}\n" {
			t.Errorf("%s: error: %v; got\n%swant\n{%s}", source, err, got, strings.Join(want, ","))
		}
	}
}

func TestDeclarations(t *testing.T) {
	isolateEnv(t)
	s := startLoggingServer(t, 1)
	want := map[string]string{
		"decimal(9,4)": "DECIMAL(9,4)", "decimal(9,4) unsigned": "DECIMAL(9,4)", "decimal(5,0) zerofill": "DECIMAL(5,0)", "decimal(50,2)": "",
		"mediumint unsigned": "UINTEGER", "enum('b','it''s, a')": "ENUM('b', 'it''s, a')", "uuid": "UUID", "time": "",
	}
	var definitions []string
	for typ := range want {
		definitions = append(definitions, quote(typ)+" "+typ)
	}
	s.exec(t, "CREATE TABLE t ("+strings.Join(definitions, ", ")+")")
	columns, err := database{}.Types(t.Context(), s.endpoint())
	if err != nil || len(columns) != len(want) {
		t.Fatalf("got %v and %v", columns, err)
	}
	for _, c := range columns {
		if c.Declared != want[c.Name] {
			t.Errorf("%s: got %q, want %q", c.Name, c.Declared, want[c.Name])
		}
	}
}
