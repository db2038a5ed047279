// Package typetable generates the connectors' tables in docs/pipelines/types.md.
package typetable

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/connector"
)

// Check compares a system's table on the page with the types that its connector reads. With RUNINK_UPDATE=1, it rewrites
// the table. written returns the type that a sink chooses, and may be nil.
func Check(t *testing.T, system string, read map[string]types.Type, written func(types.Type) string) {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	file := dir[:strings.LastIndex(dir, "/connectors/")] + "/docs/pipelines/types.md"
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := "<!-- types:"+system+" -->\n", "<!-- /types -->"
	before, rest, _ := strings.Cut(string(page), begin)
	got, after, found := strings.Cut(rest, end)
	switch want := render(system, read, written); {
	case !found:
		t.Errorf("%s lacks %s", file, begin)
	case got == want:
	case os.Getenv("RUNINK_UPDATE") == "":
		t.Errorf("%s is outdated; run this test with RUNINK_UPDATE=1 to write:\n%s", file, want)
	default:
		if err := os.WriteFile(file, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func render(system string, read map[string]types.Type, written func(types.Type) string) string {
	names := map[types.Type][]string{}
	for _, name := range slices.Sorted(maps.Keys(read)) {
		names[read[name]] = append(names[read[name]], name)
	}
	lines := []string{"| " + system + " | Read as |", "|---|---|"}
	if written != nil {
		lines[0] += " Written as |"
		lines[1] += "---|"
	}
	byKind := func(a, b types.Type) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Bits, b.Bits), cmp.Compare(a.String(), b.String()))
	}
	for _, typ := range slices.SortedFunc(maps.Keys(names), byKind) {
		line := fmt.Sprintf("| `%s` | `%s` |", strings.Join(names[typ], "`, `"), typ)
		if written != nil {
			line += " `" + written(typ) + "` |"
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n") + "\n"
}

// OfTableField returns the type as which Runink reads a scalar connector.Field.Type.
func OfTableField(t *testing.T, name string) types.Type {
	t.Helper()
	kind, err := columns.TableKind(&connector.Field{Type: name})
	if err != nil {
		t.Fatal(err)
	}
	return stored.TypeOf(kind.Shape(""))
}
