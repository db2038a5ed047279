package scripttest

import (
	"flag"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/tools/testenv"
)

var update = flag.Bool("update", false, "update the scripts with the pipelines' actual results")

func TestScripts(t *testing.T) {
	dirs, err := filepath.Glob("../operator/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range append(dirs, "../scripttest") {
		scripts, err := filepath.Glob(filepath.Join(dir, "testdata", "*.txt"))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range scripts {
			t.Run(filepath.Base(dir)+"/"+strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
				t.Parallel()
				Check(t, path, *update, func(t *testing.T, m Mode) {
					if m.Tasks > 0 {
						testenv.Needs(t, testenv.Time)
					}
				})
			})
		}
	}
}

func TestEveryStepHasScripts(t *testing.T) {
	for _, step := range compile.Builtins() {
		pattern := filepath.Join("..", "operator", step.Name, "testdata", "*.txt")
		if scripts, err := filepath.Glob(pattern); len(scripts) == 0 {
			t.Errorf("step %s has no script matching %s: %v", step.Name, pattern, err)
		}
	}
}

func TestDifferences(t *testing.T) {
	const pipeline = "-- pipeline.dsl --\n@source(\"file://in.csv\")\n\n@sink(\"file://out.csv\")\n\n@dlq(\"file://rejected.jsonl\")\n-- in.csv --\nn\n2\n1\n"
	for name, c := range map[string]struct{ sections, difference string }{
		"the rows":           {"-- want out.csv --\nn\n2\n1\n", ""},
		"any order":          {"-- want out.csv in any order --\nn\n1\n2\n", ""},
		"another order":      {"-- want out.csv --\nn\n1\n2\n", "out.csv:\nn\n2\n1\nwant:"},
		"an unnamed output":  {"", `no section "want out.csv"`},
		"an error":           {"-- want out.csv --\nn\n2\n1\n-- want error --\nfull\n", "produced no error"},
		"other dead letters": {"-- want out.csv --\nn\n2\n1\n-- want rejected.jsonl --\n{}\n", "produced no rejected.jsonl"},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := parse(txtar.Parse([]byte(pipeline + c.sections)))
			if err != nil {
				t.Fatal(err)
			}
			got, err := s.run(t, Modes[0])
			if err != nil {
				t.Fatal(err)
			}
			if d := strings.Join(s.differences(got, Modes[0]), "\n"); !strings.Contains(d, c.difference) || (d == "") != (c.difference == "") {
				t.Errorf("got differences %q, want %q", d, c.difference)
			}
		})
	}
}

func TestGeneratedRows(t *testing.T) {
	name, data, err := input(txtar.File{Name: "in.csv with 3 rows", Data: []byte("a,b\n{i},{i+5*3%4-1}\n{x},{i*9/2}\n")})
	if want := "a,b\n0,2\n{x},4\n2,0\n"; name != "in.csv" || string(data) != want || err != nil {
		t.Errorf("generated file %s = %q, %v; want %q", name, data, err, want)
	}
}
