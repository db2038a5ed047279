package acceptance

import (
	"strings"
	"testing"
)

func TestOrderOfPartsOfJSON(t *testing.T) {
	const part = `@step("derive", n="a.n")` + "\n\n"
	dir := t.TempDir()
	write(t, dir, "in.jsonl", `{"id":1,"a":{"n":9,"m":100}}`)
	for steps, warns := range map[string]bool{
		`@step("aggregate", key=[], most="max(a.n)")`:                         true,
		`@step("aggregate", key=[], most="max(a.n ?? '0')")`:                  true,
		`@step("aggregate", key=[], most="max(float(a.n))")`:                  false,
		`@step("filter", where="a.n < a.m")`:                                  true,
		`@step("filter", where="a.n == a.m or string(a.n) < a.m")`:            false,
		part + `@step("aggregate", key=[], least="min(n)")`:                   true,
		part + `@step("sort", by=["-n"])`:                                     true,
		part + `@step("sort", by=["id"])`:                                     false,
		part + `@step("rename", m="n")` + "\n\n" + `@step("sort", by=[m])`:    true,
		part + `@step("cast", n=float64)` + "\n\n" + `@step("sort", by=[n])`:  false,
		`@step("derive", n="string(a.n)")` + "\n\n" + `@step("sort", by=[n])`: false,
	} {
		write(t, dir, "p.dsl", strings.Replace(copyOf("in.jsonl", ""), "    @sink", steps+"\n\n@sink", 1))
		if said := warnings(t, dir); strings.Contains(said, "compares letters") != warns || strings.Contains(said, "error[") {
			t.Errorf("%s: the compiler says %q", steps, said)
		}
	}
}
