package pipeline

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// docs/reference/limits.md gives the values that the constants have.
func TestLimitsPage(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	units := map[string]int64{"": 1, "bytes": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30}
	row := regexp.MustCompile(`(?m)^\| ([^|]+) \| ([^|]+) \|.*\[(\w+)\]\(([^)]+\.go)\) \|$`)
	plain := regexp.MustCompile(`^([0-9,]+) ?(\w*)$`)
	numbers := 0
	for _, m := range row.FindAllStringSubmatch(string(page), -1) {
		name, file := m[3], filepath.Join("../docs/reference", m[4])
		value := plain.FindStringSubmatch(m[2])
		if value == nil || units[value[2]] == 0 { // no constant number: the code that has it is there
			code, err := os.ReadFile(file)
			if err != nil || !regexp.MustCompile(`(?m)^(func |\s*|const |var )(\([^)]*\) )?`+name+`\b`).Match(code) {
				t.Errorf("%s: there is no %s in %s, %v", m[1], name, file, err)
			}
			continue
		}
		numbers++
		n, err := strconv.ParseInt(strings.ReplaceAll(value[1], ",", ""), 10, 64)
		if got := constantIn(t, file, name); err != nil || got != n*units[value[2]] {
			t.Errorf("%s: the page says %s, and %s is %d", m[1], m[2], name, got)
		}
	}
	if numbers < 16 {
		t.Errorf("%d rows with a number", numbers)
	}
}

// constantIn returns the value of a constant that a file gives as a number.
func constantIn(t *testing.T, file, name string) int64 {
	t.Helper()
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, file, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range f.Decls {
		g, ok := d.(*ast.GenDecl)
		if !ok || g.Tok != token.CONST {
			continue
		}
		for _, s := range g.Specs {
			v := s.(*ast.ValueSpec)
			for i, id := range v.Names {
				if id.Name != name || i >= len(v.Values) {
					continue
				}
				tv, err := types.Eval(fset, nil, token.NoPos, types.ExprString(v.Values[i]))
				if err != nil {
					t.Fatalf("%s in %s: %v", name, file, err)
				}
				n, _ := constant.Int64Val(tv.Value)
				return n
			}
		}
	}
	t.Errorf("%s has no constant %s", file, name)
	return 0
}
