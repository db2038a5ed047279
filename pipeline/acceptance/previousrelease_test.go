package acceptance

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/tools/e2e/processes"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testenv"
)

var releaseSeeds = flag.Uint64("release-seeds", 300, "number of pipelines to compare with the previous release")

// corrections lists the wrong results of the previous release, by the warning that a corrected result must have.
var corrections = []string{
	"repeats the header",
	"without its blank cells",
	"rows with only text",
	"has that name in all rows",
}

// untidyFiles generates small files whose column v has values of one kind, and a few that do not fit.
type untidyFiles struct {
	*rand.Rand
	t          *testing.T
	usual, odd []string
}

func (g *untidyFiles) pick(all ...string) string { return all[g.IntN(len(all))] }

// rows fills in the templates that next returns. # is the row's number, and each $ is a value.
func (g *untidyFiles) rows(next func() string, encode func(string) string) (all string) {
	for i := range 2 + g.IntN(4) {
		row := strings.ReplaceAll(next(), "#", fmt.Sprint(i+1))
		for strings.Contains(row, "$") {
			row = strings.Replace(row, "$", encode(g.pick(g.pick(g.usual...), g.pick(g.usual...), g.pick(g.odd...))), 1)
		}
		all += row
	}
	return all
}

func (g *untidyFiles) file(format string) string {
	oneOf := func(templates ...string) func() string { return func() string { return g.pick(templates...) } }
	plain := func(s string) string { return s }
	switch format {
	case "csv":
		return "id,v,w\n" + g.rows(oneOf("#,$,$\n", "#,$,1\n", "#,\"$\",2\n", "id,v,w\n"), plain)
	case "txt":
		width := g.pick("%-12s", "%10s  ", " %-11s")
		return "id  city    v           w\n" + g.rows(oneOf("#   Oslo    $1\n", "#   Köln    $2\n", "#   東京      $3\n"), func(s string) string { return fmt.Sprintf(width, s) })
	case "jsonl":
		return g.rows(oneOf(`{"id":#,"v":$,"w":$}`+"\n", `{"id":#,"v":$,"w":[$]}`+"\n"), func(s string) string {
			if json.Valid([]byte(s)) {
				return s
			}
			return `"` + s + `"`
		})
	case "xlsx":
		return workbook(g.t, "id|v|w"+g.rows(oneOf("\n#|$|$", "\n#|$|a", g.pick("\n#|$", "\nid|v|w")), func(s string) string {
			if strings.HasPrefix(s, "2024-") {
				return "45413@yyyy-mm-dd"
			}
			return strings.Replace(s, ".5", "0.5", 1)
		}), "", "")
	}
	shapes := [][]string{
		{`<e id="#"><v>$</v></e>`, `<e v="$"/>`, `<e v="$"><v>$</v></e>`},
		{`<e>$</e>`, `<e v="#">$</e>`, `<e text="$">$</e>`, `<e><text>$</text></e>`, `<e e="$"/>`},
		{`<e>$</e>`, `<e v="#">$</e>`},
		{`<e><v>$</v></e>`, `<e><v>$</v><v>$</v></e>`, `<e><v k="$">$</v></e>`, `<e><v>a <k>$</k> b</v></e>`, `<e><v text="$"/></e>`, `<e><v>$</v><s:v>$</s:v></e>`},
	}[g.IntN(4)]
	return `<r xmlns:s="u">` + g.rows(oneOf(g.pick(shapes...), g.pick(shapes...), g.pick(shapes...)), plain) + "</r>"
}

// pipeline writes the input files to dir, and returns a pipeline that reads them, and their text.
func (g *untidyFiles) pipeline(dir string) (dsl, data string) {
	g.usual = strings.Fields(g.pick("1 9 10", "1 9 10", "2.5 3", "1.10 1.1", "2024-05-01", "true false", "a b"))
	g.odd = []string{g.pick("", " ", ".5"), g.pick("", " ", "\u00a0", "-.5", "−2", "NA", "x", "4")}
	format := g.pick("csv", "txt", "jsonl", "jsonl", "xlsx", "xlsx", "xml", "xml", "xml")
	for i := range 1 + g.IntN(4)/3 {
		content := g.file(format)
		write(g.t, dir, fmt.Sprintf("in%d.%s", i, format), content)
		if format != "xlsx" {
			data += content + "\n"
		}
	}
	column := "v"
	if strings.Contains(data, `<e v="1">`) || format == "xml" && !strings.Contains(data, "<v") {
		column = g.pick("v", "e", "text")
	}
	query := func(text string) string { return "@step(\"sql\")\n\"\"\"\n" + text + "\n\"\"\"" }
	step := g.pick("", `@step("select", fields=[$])`, `@step("aggregate", key=[], n="count($)")`, `@step("aggregate", key=[$], n="count()")`,
		`@step("derive", c="trim($)")`, `@step("derive", c="string($)")`, `@step("filter", where="$ != 'v'")`,
		`@step("derive", c="$ + $")`, `@step("aggregate", key=[], n="sum($)")`, `@step("aggregate", key=[], n="max($)")`,
		query(`SELECT * FROM src WHERE "$" <> 'v'`), query(`SELECT count("$") AS n FROM src`), query(`SELECT sum("$") AS n FROM src`))
	options := g.pick("", "", "", "", "", "", `, types=["$=string"]`, `, types=["$=float64"]`)
	dsl = fmt.Sprintf("%s\nFeature: F\n\n@source(\"file://in*.%s\", name=src%s)\n\n%s\n\n@sink(\"file://out.jsonl\")\n\n@dlq(\"file://bad.jsonl\")\n", g.pick("", "@nulls(sql)"), format, options, step)
	return strings.ReplaceAll(dsl, "$", column), data
}

// A pipeline without a language version that succeeds with the previous release must give the same rows.
//
//test:covers pipeline/format pipeline/infer pipeline/compile pipeline/lang
func TestUntidyFilesAgainstThePreviousRelease(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	testenv.Needs(t, "git")
	previous, err := processes.Build(t.Context(), released.Newest(), false)
	if err != nil {
		t.Fatal(err)
	}
	counts := map[string]int{}
	for seed := range *releaseSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			dir := t.TempDir()
			dsl, data := (&untidyFiles{Rand: rand.New(rand.NewPCG(seed, 0)), t: t}).pipeline(dir)
			write(t, dir, "p.dsl", dsl)
			cmd := exec.CommandContext(t.Context(), string(previous), "run", "--local", "p.dsl")
			cmd.Dir = dir
			if err := cmd.Run(); errors.As(err, new(*exec.ExitError)) {
				counts["refused by the release"]++
				return
			} else if err != nil {
				t.Fatal(err)
			}
			want := outcome{rows: lines(t, dir, "out.jsonl"), deadLetters: lines(t, dir, "bad.jsonl")}
			got := run(t, dir, dsl)
			verdict := compareWithRelease(got, want, warnings(t, dir)+got.notes)
			if counts[verdict]++; verdict == differs {
				t.Errorf("%s%sgot  %s, %v\nwant %s", data, strings.ReplaceAll(dsl, "\n\n", " "), got.rows, got.err, want.rows)
			}
		})
	}
	for _, verdict := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%5d %s", counts[verdict], verdict)
	}
	if uint64(counts["refused by the release"]) > *releaseSeeds/2 {
		t.Error("the release refused most pipelines, so little was compared")
	}
}

const differs = "different"

func compareWithRelease(got, want outcome, messages string) (verdict string) {
	unread := func(o outcome) int { return strings.Count(strings.Join(o.deadLetters, ""), `"step":"src"`) }
	switch {
	case got.err != nil || unread(got) > unread(want):
		return differs
	case slices.Equal(slices.Sorted(slices.Values(got.rows)), slices.Sorted(slices.Values(want.rows))):
		return "same"
	case unread(got) < unread(want):
		return "reads rows that the release rejected"
	}
	for _, warning := range corrections {
		if strings.Contains(messages, warning) {
			return "corrected: " + warning
		}
	}
	return differs
}
