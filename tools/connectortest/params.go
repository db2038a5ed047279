package connectortest

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/lang"
)

// CheckQueryParams checks that parameters reach the query= of a database as values. hexOf is the database's expression for the
// bytes of ${text} in lower-case hexadecimal.
func CheckQueryParams(t *testing.T, uri, hexOf string) {
	t.Helper()
	run := func(query string, params map[string]string) (string, error) {
		dir := t.TempDir()
		_, err := RunWith(t, dir, `@param("text") @param("n", type=int, default=-5) @param("x", type=float, default=0.1)
@param("yes", type=bool, default=true) @param("at", type=time, default="2026-03-02T01:02:03.000004+02:00")
Scenario: Parameters

@source(`+lang.Quote(uri)+", query="+lang.Quote(query)+", on_error=fail)\n\n"+`@sink("file://out.jsonl", on_error=fail)`+"\n", params)
		if err != nil {
			return "", err
		}
		out, err := os.ReadFile(filepath.Join(dir, "out.jsonl"))
		return strings.TrimSpace(string(out)), err
	}
	const typed = "SELECT 3-${n} AS n, ${x} * 2 AS x, extract(hour FROM ${at}) = 23 AND ${yes} AND ${at} > '2026-03-01 23:02:03' AS ok -- ${none}\n"
	if got, err := run("SELECT n, x FROM ("+typed+") q WHERE ok", map[string]string{"text": ""}); err != nil || got != `{"n":8,"x":0.2}` {
		t.Errorf("the typed values give %s, %v", got, err)
	}
	pieces := []string{"'", `"`, `\`, "$$", "${n}", "--", "/*", "*/", "#", "`", ";", " OR 1=1", "\n", "%", "é", "😀", "x27", "?", "$1"}
	r := rand.New(rand.NewPCG(1, 0))
	for range 12 {
		text := "a"
		for range r.IntN(8) {
			text += pieces[r.IntN(len(pieces))]
		}
		var row struct{ Bytes string }
		got, err := run("SELECT 'it''s' AS a, /* ' */ concat('x', "+hexOf+") AS bytes", map[string]string{"text": text})
		if err != nil || json.Unmarshal([]byte(got), &row) != nil || row.Bytes != "x"+hex.EncodeToString([]byte(text)) {
			t.Errorf("%q arrives as %s, %v", text, got, err)
		}
	}
	for query, want := range map[string]string{"SELECT 'a${text}'": "inside quotes", "SELECT ${other}": "unknown parameter ${other}", "SELECT ${n": "unknown parameter"} {
		if _, err := run(query, map[string]string{"text": ""}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", query, err, want)
		}
	}
}
