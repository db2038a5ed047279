package local_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// rejectedLines returns the file and line of each dead letter.
func (d workDir) rejectedLines(name string) string {
	d.Helper()
	var places []string
	for text := range strings.Lines(d.text(name)) {
		var letter struct {
			File string
			Line int
		}
		if err := json.Unmarshal([]byte(text), &letter); err != nil {
			d.Fatal(err)
		}
		places = append(places, fmt.Sprint(letter.File, ":", letter.Line))
	}
	return strings.Join(places, " ")
}

func gzipped(t *testing.T, text string) string {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := w.Write([]byte(text))
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return packed.String()
}

func TestDeadLettersHaveLines(t *testing.T) {
	const quoted = "1,\"two\nlines\"\n"
	large := "k,a\n" + strings.Repeat(quoted, 50_000) + "x,b\n\n" + strings.Repeat(quoted, 50_000) + "y,c\n"
	for name, c := range map[string]struct {
		files          map[string]string
		options, where string
		want           string
	}{
		"many chunks":   {files: map[string]string{"a.csv": large}, want: ":100002 :200004"},
		"another slice": {files: map[string]string{"a.csv": large}, where: "@requires(memory=200Mi)", want: ":100002 :200004"},
		"compressed":    {files: map[string]string{"a.csv.gz": gzipped(t, large)}, want: ":100002 :200004"},
		"several files": {files: map[string]string{"a.csv": "k,a\n1,a\nx,a\n", "b.csv": "k,a\ny,a\n"}, want: "a.csv:3 b.csv:2"},
		"a title":       {files: map[string]string{"a.csv": "\ufeffSales\r\n\r\nk,a\r\n1,1\r\n2,2\r\nx,3\r\n"}, want: ":6"},
		"a range":       {files: map[string]string{"a.tsv": "Sales\nk\ta\nunit\tunit\n1\ta\nx\tb\nend\n"}, options: `, header_row=2, range="4:5"`, want: ":5"},
		"JSON lines":    {files: map[string]string{"a.jsonl": "{\"k\":\"1\"}\n\n{\"k\":\"x\"}\n"}, want: ":3"},
		"a JSON array":  {files: map[string]string{"a.json": "[\n{\n\"k\":\"1\"},\n{\"k\":\"x\"}]\n"}, want: ":0"},
		"fixed width":   {files: map[string]string{"a.fwf": "Sales\nk  a\n-- ---\n1  a\n\nx  b\n"}, options: ", header_row=2, widths=[3, 3]", want: ":6"},
	} {
		t.Run(name, func(t *testing.T) {
			d, pattern := workDir{t, t.TempDir()}, "*.csv"
			for file, text := range c.files {
				if d.put("data/"+file, text); len(c.files) == 1 {
					pattern = file
				}
			}
			d.mustRun("", nil, `@source("file://data/`+pattern+`", types=["k=string"]`+c.options+")", toInt+c.where, `@sink("file://o.csv")`, toDLQ)
			if got := d.rejectedLines("rejected.jsonl"); got != c.want {
				t.Errorf("the rejected lines are %s, want %s", got, c.want)
			}
		})
	}
}

func TestWorkbookRowsHaveNumbers(t *testing.T) {
	d := workDir{t, t.TempDir()}
	d.mustRun("k,a\nk,b\n1,a\nx,b\n", nil, fromCSV, `@sink("file://book.xlsx")`, toDLQ)
	err := d.run("", nil, `@source("file://book.xlsx", header_row=2, types=["k=string"])`, `@step("derive", c="int(k)", on_error=fail)`, `@sink("file://o.csv")`, toDLQ)
	if !strings.Contains(fmt.Sprint(err), "book at row 4:") {
		t.Errorf("got the error %v, want one about row 4", err)
	}
}

func TestFailingRowKeepsTheEarlierRejectedRowsUntilARunSucceeds(t *testing.T) {
	d := workDir{t, t.TempDir()}
	blocks := []string{fromCSV, toInt, `@step("derive", name="divide", d="6 % c", on_error=fail)`, `@sink("file://o.csv")`, toDLQ}
	if err := d.run("k\n1\nx\n0\n", nil, blocks...); !strings.Contains(fmt.Sprint(err), "in at line 4 (byte 6)") {
		t.Errorf("got the error %v, want one about line 4", err)
	}
	if got := d.rejectedLines("rejected.failed.jsonl"); got != ":3" {
		t.Errorf("the failed run has kept the lines %s, want 3", got)
	}
	d.mustRun("", nil, `@source("file://rejected.failed.jsonl", name="old")`, `@sink("file://o.csv")`, toDLQ)
	if d.text("rejected.failed.jsonl") == "" {
		t.Error("a run has removed its own source")
	}
	d.mustRun("k\n1\n", nil, blocks...)
	if kept := d.text("rejected.failed.jsonl"); kept != "" {
		t.Errorf("a successful run has left %s", kept)
	}
}

func TestBrokenRuleNamesItsFirstRows(t *testing.T) {
	var rows strings.Builder
	rows.WriteString("k,a\n")
	for line := 2; line < 90_000; line++ {
		if line%20_000 == 0 {
			rows.WriteString("7,\n")
		} else {
			fmt.Fprintf(&rows, "%d,filled\n", line)
		}
	}
	for _, rule := range []string{`"nullValues", column=a`, `"missingValues", column=a`, `"duplicateValues", column=k`, `"expression", holds="len(a) > 0"`} {
		d := workDir{t, t.TempDir()}
		err := d.run(rows.String(), nil, `@source("file://in.csv") @quality(`+rule+")", `@sink("file://o.csv")`, toDLQ)
		var first, second, third, offset int
		_, places, _ := strings.Cut(fmt.Sprint(err), "first rows: ")
		const place = "in at line %d (byte %d)"
		_, scanErr := fmt.Sscanf(places, place+", "+place+", "+place+"\n", &first, &offset, &second, &offset, &third, &offset)
		if scanErr != nil || first != 20_000 || second != 40_000 || third != 60_000 {
			t.Errorf("%s: got the error %v (%v), want lines 20000, 40000 and 60000", rule, err, scanErr)
		}
	}
}
