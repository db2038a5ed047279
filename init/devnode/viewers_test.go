//go:build cluster

package devnode

import (
	"regexp"
	"strings"
	"testing"
)

//test:covers agent/secrets.go agent/telemetry internal/redact controlplane/services/catalog cmd/runink/build_origins.go
func TestViewerSeesNoSecretAndNoUnresolvedView(t *testing.T) {
	m := newTeam(t, "CREATE TABLE people (id bigint, mail text); INSERT INTO people VALUES (2, 'ann@example.org'); CREATE VIEW contacts AS TABLE people")
	viewer := m.cli()
	viewer.Env = []string{"RUNINK_API_KEY=" + regexp.MustCompile(`rk_\S+`).FindString(m.runCLI("apikey", "create", "--herd", "dev", "--role", "viewer"))}
	expectAsViewer := func(want, unwanted string, args ...string) {
		t.Helper()
		if got, err := viewer.Run(m.ctx, args...); err != nil || !strings.Contains(got, want) || strings.Contains(got, unwanted) {
			t.Errorf("runink %s as a viewer: got %q, %v; want %q without %q", strings.Join(args, " "), got, err, want, unwanted)
		}
	}

	const password = "correct-horse"
	m.runCLI("secret", "put", "--herd", "dev", "--file", m.write("pw", password), "pw")
	m.write("in.csv", "name\nann\n")
	m.write("out.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: out, properties: [{name: text, logicalType: string}]}]}")
	careless := m.expect("submitted", "run", m.pipeline("careless.dsl", "", `@source("file://in.csv")`,
		`@step("exec", input=[name], output="out.yaml", command=[sh, "-c", "echo cannot log in with $PW >&2; exit 1"])`+
			` @secret("pw", as="env:PW") @requires(system="tools")`, toOutput))
	m.expect("status [^0]", "watch", careless)
	expectAsViewer("cannot log in with [secret]", password, "logs", careless)
	expectAsViewer("failed", password, "ps", careless, "-o", "json")

	m.write("plain.odcs.yaml", strings.Replace(ordersContract, ", tags: [pii]", "", 1))
	m.finish(noWarning, m.pipeline("table.dsl", "", "@source(DB, table=people)", `@sink("file://people.csv")`))
	m.runCLI("catalog", "set", "dev/"+m.database+".public.people", "--column", "mail", "--tag", "pii")
	read := func(n string) string { // Equal outputs would share their marks.
		return m.pipeline("view.dsl", "", `@source(DB, table=contacts) @contract("plain.odcs.yaml")`, `@step("derive", n="`+n+`")`, toOutput)
	}
	expectAsViewer("2,***,1", "ann@", "artifact", "get", m.finish("submitted", read("1"))+"/out")
	t.Setenv("RUNINK_SECRET_DB", "")
	expectAsViewer("***,***,2", "ann@", "artifact", "get", m.finish("viewers see none of its columns", read("2"))+"/out")
	m.interrupt()
}
