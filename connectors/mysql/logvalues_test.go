package mysql

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
)

// testLoggedValues compares the snapshot and the log with a batch read. The table has no key, so a delete also proves
// that both encode a row identically. All types share one table, because the log numbers the signedness and the
// collations by kind of column, and a mistake there affects the following columns.
func testLoggedValues(t *testing.T, s *testDB) {
	var everyByte []byte
	for b := range 256 {
		everyByte = append(everyByte, byte(b))
	}
	allBytes := "X'" + hex.EncodeToString(everyByte) + "'"
	var members []string
	for i := range 300 {
		members = append(members, fmt.Sprintf("'m%d'", i))
	}
	cases := [][]string{ // a type and its values
		{"year", "2155", "'0000'"},
		{"tinyint", "-128", "127"},
		{"tinyint unsigned", "255"},
		{"bit(1)", "1", "0"},
		{"smallint", "-32768"},
		{"smallint unsigned", "65535"},
		{"mediumint", "-8388608"},
		{"mediumint unsigned", "16777215"},
		{"int zerofill", "4294967295", "7"},
		{"bigint", "-9223372036854775808"},
		{"bigint unsigned", "18446744073709551615", "1"},
		{"bit(10)", "513"},
		{"bit(64)", "18446744073709551615"},
		{"decimal(65,30)", "-12345678901234567890123456789012345.000000000100000000000000000001", "0", "-0.5"},
		{"decimal(4,4)", "0.001"},
		{"float", "0.1", "16777215", "-3.4e38", "1e-30"},
		{"float(7,3)", "1234.567"},
		{"double", "0.1", "1.7976931348623157e308", "-0e0", "5e-324"},
		{"date", "'0000-00-00'", "'2024-05-00'", "'2023-02-31'", "'0001-01-01'"},
		{"datetime", "'0000-00-00'", "'9999-12-31 23:59:59'", "'1000-01-01'"},
		{"datetime(3)", "'0000-00-00'", "'1969-12-31 23:59:59.01'"},
		{"timestamp(6) NULL", "0", "'2024-03-31 02:30:00.000001'", "'1969-12-31 19:00:00.5'"},
		{"timestamp NULL", "0", "'2038-01-18 22:14:07'"},
		{"time", "'-838:59:59'", "0", "'100:00:00'"},
		{"time(1)", "'-00:00:00.1'", "0", "'-01:00:00'"},
		{"time(4)", "'-00:00:01.0001'"},
		{"time(6)", "'-00:00:00.000001'", "'23:59:59.999999'"},
		{"geometry", "ST_GeomFromText('POINT(1 2)')"},
		{s.either("blob", "vector(2)"), "X'0000803f00000040'"},
		{"blob", allBytes, "''"},
		{"text charset latin1", allBytes},
		{"binary(4)", "'a'", "''", "'ab  '", "X'00010000'"},
		{"text charset cp1251", allBytes},
		{"varbinary(300)", "X'6100'"},
		{"char(255)", "'a  '", "' 🚆'", `'"\\\n\t'`},
		{"varchar(9) collate " + s.either("utf8mb4_uca1400_ai_ci", "utf8mb4_0900_as_cs"), "'é '", "''"},
		{"char(9) charset utf16", "'a🚆 '", "'†'"},
		{"char(9) charset utf32", "'a🚆'"},
		{"varchar(9) charset ucs2", "'aé'"},
		{"varchar(9) charset sjis", `'表ｱa\\~'`},
		{"varchar(9) charset ujis", "'日本é'"},
		{"varchar(9) charset " + s.either("gbk", "gb18030"), "'中a文🚆'"},
		{"enum('a,b','it''s','é') charset latin1", "1", "2", "3", "'invalid'"},
		{"enum('é','z') charset utf16", "1"},
		{"enum(" + strings.Join(members, ",") + ")", "300"},
		{"set(" + strings.Join(members[:64], ",") + ")", "'m0,m63'", "''"},
		{"set('','é','b') charset latin1", "7", "6"},
		{
			"json", `'{"bb": [1.0, 1e30, -0.0, 18446744073709551615, null, {}], "c": "<a>&\\u2028\\\\u003c, \\"é🚆\\": \\u0001\\u007f\\b/", "": [""]}'`,
			"json_array(1.50, CAST('2024-01-02 03:04:05' AS DATETIME), CAST('2024-01-02' AS DATE), CAST('-01:02:03' AS TIME))",
			"json_array(CAST(repeat('a', 114) AS BINARY), CAST(repeat('a', 58) AS BINARY))", "json_array(repeat('x', 70000), 70000)", "'null'",
		},
		{"int AS (c1 + 1) VIRTUAL"},
		{"int AS (c1 * 2) STORED"},
	}
	if s.server.MariaDB {
		cases = append(cases,
			[]string{"uuid", "'a0eebc99-9c0b-1ef8-bb6d-6bb9bd380a11'", "'a0eebc99-9c0b-7ef8-bb6d-6bb9bd380000'", "'00000000-0000-0000-0000-000000000000'"},
			[]string{"inet6", "'::'", "'1:0:2:3:4:5:6:0'", "'::ffff:192.0.2.0'", "'::192.0.2.1'"},
			[]string{"inet4", "'192.0.2.0'"})
	}
	var columns, tables, rows []string
	for i, c := range cases {
		columns, tables = append(columns, fmt.Sprintf("c%d %s", i, c[0])), append(tables, fmt.Sprintf("t c%d", i))
	}
	for row := 1; row <= 5; row++ {
		var values []string
		for _, c := range cases {
			values = append(values, append(c, "DEFAULT")[min(row, len(c))])
		}
		rows = append(rows, "("+strings.Join(values, ", ")+")")
	}
	insert := "INSERT INTO t VALUES " + strings.Join(rows, ", ")
	s = s.fresh(t, "SET time_zone = '-05:00', sql_mode = 'ALLOW_INVALID_DATES'", "CREATE TABLE t ("+strings.Join(columns, ", ")+")", insert)
	f := s.follow(t, tables...)
	f.verify()
	s.exec(t, "UPDATE t SET c2 = 1", "DELETE FROM t", insert)
	f.verify()
	f.wantSnapshots(1)
}

func TestZerofillIsValidJSON(t *testing.T) {
	for value, want := range map[string]string{"0001.50": "1.50", "0000.05": "0.05", "000": "0", "100": "100"} {
		if got := string(asNumber.append(nil, value)); got != want {
			t.Errorf("%s is written as %s, want %s", value, got, want)
		}
	}
}

// testKeys checks that a logged key finds the row of the snapshot.
func testKeys(t *testing.T, s *testDB) {
	s = s.fresh(t, `CREATE TABLE t (a binary(4), b char(4) charset utf16, c decimal(6,2) zerofill, d bigint unsigned, e enum('z','a'), f timestamp(2),
		g bit(9), h text, i varchar(1) charset cp932, hidden int INVISIBLE DEFAULT 1, v int, PRIMARY KEY (a, b, c, d, e, f, g, h(2), i, hidden))`)
	for _, sameInUnicode := range []string{"X'81E0'", "X'8790'"} {
		s.exec(t, "INSERT INTO t VALUES ('a', 'é', 1.5, 18446744073709551615, 'a', '2024-01-01', 256, 'abc', "+sameInUnicode+", 1)")
	}
	f := s.follow(t, "t v b")
	f.verify()
	s.exec(t, "UPDATE t SET v = 2", "UPDATE t SET b = 'É'", "UPDATE t SET h = 'abd'")
	f.verify()
	f.wantSnapshots(1)
}
