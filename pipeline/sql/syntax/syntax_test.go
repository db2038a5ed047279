package syntax

import (
	"encoding/json"
	"errors"
	"regexp"
	"strings"
	"testing"
)

var positions = regexp.MustCompile(`"(At|Keyword)":\d+`)

// tree prints the tree of a query without its positions.
func tree(t *testing.T, query string) string {
	t.Helper()
	q, err := Parse(query)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	text, err := json.Marshal(q)
	if err != nil {
		t.Fatal(err)
	}
	return positions.ReplaceAllString(string(text), "")
}

var spellings = [][2]string{
	{`SELECT NOT a = b IS NULL OR c AND d`, `SELECT (NOT ((a = b) IS NULL)) OR (c AND d)`},
	{`SELECT a || b + c * -d ^ e::int LIKE f = g`, `SELECT ((a || (b + (c * ((-d) ^ (e::int))))) LIKE f) = g`},
	{`SELECT a NOT BETWEEN b + 1 AND c AND d`, `SELECT (NOT (a BETWEEN (b + 1) AND c)) AND d`},
	{`SELECT a<-1, a!=-1, - -2, a*/* /* */ */b--c`, `SELECT a < (-1), a <> (-1), 2, a * b`},
	{`SELECT a OPERATOR(pg_catalog.*) b + c`, `SELECT a * (b + c)`},
	{`SELECT 0xFF, 0b1_0, 1_000.5`, `SELECT 255, 2, 1000.5`},
	{`SELECT E'\x41\101\'\\\ud83d\ude00', U&'d!00e9!!' UESCAPE '!', $q$it's $$$q$`, `SELECT 'AA''\😀', 'dé!', 'it''s $$'`},
	{"SELECT 'a' -- b\n'c'", `SELECT 'ac'`},
	{`SELECT timestamp(3) with time zone 'x', double precision '1', a::int ARRAY[3]`, `SELECT 'x'::timestamptz(3), '1'::float8, CAST(a AS int4[3])`},
	{`SELECT INTERVAL 5 DAYS, INTERVAL '2 days' days, interval - 1`, `SELECT '5'::interval day, '2 days'::interval AS days, "interval" - 1`},
	{`SELECT trim(LEADING a FROM b), substring(a FOR 2 FROM 1), t AT TIME ZONE z`, `SELECT ltrim(b, a), substring(a, 1, 2), timezone(z, t)`},
	{`SELECT a + 1 like, b end FROM t`, `SELECT a + 1 AS like, b AS end FROM t`},
	{`SELECT ((SELECT 1) UNION SELECT 2), a IN ((SELECT 3))`, `SELECT (SELECT 1 UNION SELECT 2), a = ANY (SELECT 3)`},
	{`TABLE a UNION TABLE b INTERSECT TABLE c ORDER BY 1`, `(SELECT * FROM a UNION (FROM b INTERSECT FROM c)) ORDER BY 1`},
	{`FROM a JOIN b LEFT JOIN c ON x ON y`, `FROM a INNER JOIN (b LEFT OUTER JOIN c ON x) ON y`},
	{`FROM ((SELECT 1) LIMIT 1) t OFFSET 2 ROWS FETCH FIRST ROW ONLY;`, `FROM (SELECT 1 LIMIT 1) t LIMIT 1 OFFSET 2`},
}

func TestSpellingsHaveOneTree(t *testing.T) {
	for _, pair := range spellings {
		if got, want := tree(t, pair[0]), tree(t, pair[1]); got != want {
			t.Errorf("%s\n got %s\nwant %s", pair[0], got, want)
		}
	}
}

func TestKeywordsOfExtensionsAreNames(t *testing.T) {
	const query = `WITH X AS (SELECT X, 1 X, (X), X.X FROM X) SELECT 1 X FROM a X, b X (c), d X (e, f), (X CROSS JOIN g) X WHERE X ORDER BY X`
	for word := range strings.FieldsSeq("anti asof at describe exclude ignore interval name pivot qualify recursive rename replace semi struct summarize try_cast unpivot values") {
		if tree(t, strings.ReplaceAll(query, "X", word)) != tree(t, strings.ReplaceAll(query, "X", `"`+word+`"`)) {
			t.Errorf("%s is not read as a name", word)
		}
	}
}

func TestRecursionIsBounded(t *testing.T) {
	for _, form := range [][2]string{
		{"", "("},
		{"", "DESCRIBE FROM ("},
		{"SELECT ", "NOT "},
		{"SELECT ", "["},
		{"FROM ", "("},
		{"FROM ", "a JOIN "},
		{"SELECT a::", "map("},
		{"FROM a GROUP BY ", "GROUPING SETS ("},
	} {
		_, err := Parse(form[0] + strings.Repeat(form[1], 2*maxDepth))
		if err == nil || !strings.Contains(err.Error(), "too deeply") {
			t.Errorf("%q: got %v", form, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, pair := range spellings {
		f.Add(pair[0])
	}
	f.Fuzz(func(t *testing.T, query string) {
		_, err := Parse(query)
		if err == nil {
			return
		}
		if e, ok := errors.AsType[*Error](err); !ok || e.Offset > len(query) || e.Hint == "" {
			t.Errorf("got %#v", err)
		}
	})
}
