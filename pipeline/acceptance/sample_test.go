package acceptance

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// sampledFiles is the number of a source's text files that inference samples.
const sampledFiles = 100

// writeBeyondSample writes enough files to fill the sample, followed by one file that contains unsampled.
func writeBeyondSample(t *testing.T, dir, suffix, sampled, unsampled string) {
	t.Helper()
	for i := range sampledFiles {
		write(t, dir, fmt.Sprintf("in/%03d.%s", i, suffix), sampled)
	}
	write(t, dir, "in/late."+suffix, unsampled)
}

func TestValuesBeyondTheSample(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const reject, rounded, gaps, twice, lacks = "@nulls(reject)\n", "would lose digits", "is missing a value", "two keys for this column", "the inferred schema lacks"
	manyRows := strings.Repeat(`{"a_b":2}`+"\n", 201)
	for _, tc := range []struct {
		name, above, suffix, sampled, late string
		row, failure                       string
	}{
		{"a long integer in CSV", "", "csv", "x\n1.5\n", "x\n9007199254740993\n", "", rounded},
		{"a long amount with a comma", "", "csv", "x;y\n1,5;a\n", "x;y\n1234567890123456,78;a\n", "", rounded},
		{"a long integer in JSON", "", "jsonl", `{"x":1.5}`, `{"x":9007199254740993}`, "", rounded},
		{"in quotes", "", "jsonl", `{"x":1.5}`, `{"x":"9007199254740993"}`, "", rounded},
		{"in a list", "", "jsonl", `{"x":[1.5]}`, `{"x":[12345678901234567891]}`, "", rounded},
		{"in a list in CSV", "", "csv", "x,y\n[1.5],a\n", "x,y\n[12345678901234567891],a\n", "", rounded},
		{"a float with all its digits", "", "csv", "x\n1.5\n", "x\n0.10000000000000001\n", `{"x":0.1}`, ""},
		{"a thousand or one", "", "csv", "x;y\n5;a\n", "x;y\n1.000;a\n", "", "may be a thousand"},
		{"one beside a float", "", "csv", "x;y\n5;0.5\n", "x;y\n1.000;1\n", `{"x":1,"y":1}`, ""},
		{"a fraction of a second", "", "csv", "x\n2024-01-31 10:00:00\n", "x\n2024-01-31 10:00:00.25\n", `{"x":"2024-01-31 10:00:00.25"}`, ""},
		{"a time among dates", "", "csv", "x\n2024-01-31\n", "x\n2024-01-31 10:00:00\n", "", "not a time"},
		{"a null among texts", reject, "jsonl", `{"x":"a"}`, `{"x":null}`, "", gaps},
		{"an empty field among texts", reject, "csv", "x,y\n1,a\n", "x,y\n1,\n", "", gaps},
		{"a null among numbers", reject, "jsonl", `{"x":1}`, `{"x":null}`, "", gaps},
		{"nulls as in SQL", "", "jsonl", `{"x":1,"y":"a"}`, `{"x":null}`, `{"x":null,"y":null}`, ""},
		{"empty fields as in SQL", "", "csv", "x,y,z\n1,a,b\n", "x,y,z\n,,b\n", `{"x":null,"y":null,"z":"b"}`, ""},
		{"another spelling", "", "jsonl", `{"a_b":1}`, `{"A_B":3}`, `{"a_b":3}`, ""},
		{"a new key without a value", "", "jsonl", `{"a":1}`, `{"a":3,"b":null}`, `{"a":3}`, ""},
		{"a second spelling behind the name", "", "jsonl", `{"a_b":1}`, manyRows + `{"a_b":3,"A_B":4}`, "", twice},
		{"and before it", "", "jsonl", `{"a_b":1}`, manyRows + `{"A_B":4,"a_b":3}`, "", twice},
		{"another way to write words", "", "jsonl", `{"a_b":1}`, `{"a_b":3,"aB":4}`, "", lacks},
		{"a second spelling in CSV", "", "csv", "id\n1\n", "ID,id\n2,3\n", "", lacks},
		{"a field without a name", "", "csv", "a,b,\n1,2,\n", "a,b,\n3,4,\n5,6,7\n8,9,\n", "", `column "c3"`},
		{"a field without a header", "", "csv", "1,2\n3,4\n", "5,6,7\n", "", `column "c3"`},
		{"an attribute", "", "xml", "<r><p>a</p><p>b</p></r>", `<r><p n="1">c</p><p>d</p></r>`, "", lacks},
		{"an element that repeats", "", "xml", "<r><p><a><t>x</t></a></p><p/></r>", "<r><p><a><t>x</t><t>y</t></a></p><p/></r>", "", "repeats only in rows that were not sampled"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			writeBeyondSample(t, dir, tc.suffix, tc.sampled, tc.late)
			got := run(t, dir, tc.above+copyPipeline("in", ""))
			if tc.failure != "" {
				got.wantError(t, tc.failure)
				return
			}
			if got.err != nil || !slices.Equal(got.rows[sampledFiles:], []string{tc.row}) || strings.Join(got.deadLetters, "") != "" || strings.Contains(got.notes, "column") {
				t.Errorf("got %s, dead letters %s, notes %q, %v; want the last row %s", got.rows, got.deadLetters, got.notes, got.err, tc.row)
			}
		})
	}
}

// The columns inferred from a large input fit the same Go step as those from a small input.
func TestSampledColumnsFitAStepWithoutNulls(t *testing.T) {
	dir := contractsModule(t)
	write(t, dir, "steps.go", "package steps\n\ntype Row struct{ X int64 }\n\nfunc Positive(r Row) bool { return r.X > 0 }\n")
	writeBeyondSample(t, dir, "csv", "x\n1\n", "x\n2\n")
	write(t, dir, "p.dsl", "@nulls(sql)\n"+strings.Replace(copyPipeline("in", ""), "    @sink", "    @step(\"Positive\")\n\n    @sink", 1))
	if diags := warnings(t, dir); diags != "" {
		t.Errorf("unexpected diagnostics: %s", diags)
	}
}

func TestLongNumbersReadAsTextAreReported(t *testing.T) {
	for file, text := range map[string]string{
		"long.csv":       "x\n1\n12345678901234567891\n",
		"negative.csv":   "x\n-12345678901234567891\n1\n",
		"mixed.csv":      "x\n9007199254740993\n1.5\n",
		"long.jsonl":     `{"x":12345678901234567891}`,
		"mixed.jsonl":    `{"x":1.5}` + "\n" + `{"x":9007199254740993}`,
		"fraction.jsonl": `{"x":1.000000000000000001}`,
	} {
		dir := t.TempDir()
		write(t, dir, file, text)
		write(t, dir, "p.dsl", copyPipeline(file, ""))
		if diags := warnings(t, dir); !strings.Contains(diags, `column "x" is text because`) || !strings.Contains(diags, "more digits than a float can hold") {
			t.Errorf("%s: unexpected diagnostics %q", file, diags)
		}
	}
}
