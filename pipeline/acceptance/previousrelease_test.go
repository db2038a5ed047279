package acceptance

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/tools/e2e/processes"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testenv"
)

var releaseSeeds = flag.Uint64("release-seeds", 300, "number of pipelines to compare with the previous release")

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
	g.usual = strings.Fields(g.pick("1 9 10", "1 9 10", "2.5 3", "2024-05-01", "true false", "a b"))
	g.odd = []string{g.pick("", " ", ".5"), g.pick("", " ", "\u00a0", "-.5", "−2", "NA", "x", "4")}
	format := g.pick("csv", "txt", "jsonl", "jsonl", "xlsx", "xlsx", "xml", "xml", "xml")
	if format == "jsonl" && g.odd[1] == "NA" { // The previous release replaced it with null in a copy.
		g.odd[1] = "x"
	}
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
	dsl = fmt.Sprintf("@language(\"0.5\") %s\nFeature: F\n\n@source(\"file://in*.%s\", name=src%s)\n\n%s\n\n@sink(\"file://out.jsonl\")\n\n@dlq(\"file://bad.jsonl\")\n", g.pick("", "@nulls(reject)"), format, options, step)
	return strings.ReplaceAll(dsl, "$", column), data
}

// ambiguousUse matches the errors about a use of text that may stand for another type.
var ambiguousUse = regexp.MustCompile(`as text, but|would get the whole (list|object) as text`)

// A pipeline that has a right result with the previous release must give the same rows, unless its meaning is ambiguous.
//
//test:covers pipeline/format pipeline/infer pipeline/compile pipeline/lang
func TestUntidyFilesAgainstThePreviousRelease(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	testenv.Needs(t, "git")
	previous, err := processes.Build(t.Context(), released.Newest(), false)
	if err != nil {
		t.Fatal(err)
	}
	var refused uint64
	for seed := range *releaseSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			dir := t.TempDir()
			dsl, data := (&untidyFiles{Rand: rand.New(rand.NewPCG(seed, 0)), t: t}).pipeline(dir)
			write(t, dir, "p.dsl", dsl)
			cmd := exec.CommandContext(t.Context(), string(previous), "run", "--local", "p.dsl")
			cmd.Dir = dir
			if err := cmd.Run(); errors.As(err, new(*exec.ExitError)) {
				refused++
				return
			} else if err != nil {
				t.Fatal(err)
			}
			want := lines(t, dir, "out.jsonl")
			rejected := strings.Join(lines(t, dir, "bad.jsonl"), "")
			got := run(t, dir, dsl)
			isMisaligned := strings.Contains(fmt.Sprint(got.err), "does not fit the detected columns")
			if strings.Contains(rejected, `"field":`) || isMisaligned { // A guess may have cost it rows, or shifted their values.
				return
			}
			if got.err != nil && ambiguousUse.MatchString(got.err.Error()) {
				refused++
			} else if got.err != nil || !slices.Equal(got.rows, want) {
				t.Errorf("%s%sgot  %s, %v\nwant %s", data, strings.ReplaceAll(dsl, "\n\n", " "), got.rows, got.err, want)
			}
		})
	}
	if refused > *releaseSeeds/2 {
		t.Error("the release refused most pipelines, so little was compared")
	}
}
