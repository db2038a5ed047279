//go:build cluster

package devnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/tools/servers"
)

// team has a cluster, a database and a directory of pipelines.
type team struct {
	*devProcess
	dir, database string
	exec          func(statements string) // in the database
}

func newTeam(t *testing.T, schema string) *team {
	db := servers.StartPostgres(t)
	m := &team{devProcess: start(t, nil), dir: t.TempDir(), database: "postgres://" + db.Address + "/postgres"}
	m.exec = func(statements string) {
		t.Helper()
		conn, err := pgx.Connect(m.ctx, fmt.Sprintf("postgres://%s:%s@%s/postgres", db.User, db.Password, db.Address))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.PgConn().Exec(m.ctx, statements).ReadAll(); errors.Join(err, conn.Close(m.ctx)) != nil {
			t.Fatalf("%s: %v", statements, err)
		}
	}
	m.exec(schema)
	t.Setenv("RUNINK_SECRET_DB", db.User+":"+db.Password)
	m.waitFor(upMessage)
	m.runCLI("secret", "put", "--herd", "dev", "--file", m.write("secret", os.Getenv("RUNINK_SECRET_DB")), "db")
	m.runCLI("herd", "egress", "allow", "dev", db.Address)
	return m
}

func (m *team) write(name, text string) string {
	m.t.Helper()
	path := filepath.Join(m.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		m.t.Fatal(err)
	}
	return path
}

// pipeline writes a pipeline in which (DB, stands for the database and its secret.
func (m *team) pipeline(name, section string, blocks ...string) string {
	text := regexp.MustCompile(`@(\w+)\(DB,`).ReplaceAllString(strings.Join(blocks, "\n\n"), `@secret("db", as="auth") @$1("`+m.database+`",`)
	return m.write(name, "@herd(dev) "+section+"\nScenario: Test\n\n"+text+"\n\n@dlq(\"file://bad.jsonl\")\n")
}

// expect matches the output of a command, followed by its exit status, and returns the first run ID in it.
func (m *team) expect(want string, args ...string) string {
	m.t.Helper()
	cmd := m.cli().Cmd(m.ctx, args...)
	out, err := cmd.CombinedOutput()
	if text := strings.Join(strings.Fields(string(out)), " ") + " " + cmd.ProcessState.String(); !regexp.MustCompile(want).MatchString(text) {
		m.t.Errorf("runink %s: %v\n%s\nwant %s", strings.Join(args, " "), err, out, want)
	}
	return regexp.MustCompile(`(?m)^[0-9a-z]{16}$`).FindString(string(out))
}

// finish runs a pipeline whose submission prints want.
func (m *team) finish(want string, args ...string) string {
	m.t.Helper()
	id := m.expect(want, append([]string{"run"}, args...)...)
	m.runCLI("watch", id)
	return id
}

const (
	noWarning = `^\w+ submitted`
	toOutput  = `@sink("file://out.csv")`
)

//test:covers controlplane/runs/lifecycle controlplane/services/schedules internal/plan
func TestPipelinesWithTheSameFileName(t *testing.T) {
	m := newTeam(t, "CREATE TABLE sales (id int PRIMARY KEY); CREATE TABLE hr (id int PRIMARY KEY); INSERT INTO sales VALUES (1), (2); INSERT INTO hr VALUES (1)")
	const refused = `was saved for .*sales.*, not for .*hr.*@name.*exit status [^0]`
	load := func(file, section, table string) string {
		return m.pipeline(file, `@param("day", default=1) `+section, "@source(DB, name=in, resume=true, growing=id, table="+table+")", `@sink("file://out-${day}.csv", name=out)`)
	}
	m.finish(noWarning, load("sales/load.dsl", "", "sales"))
	m.expect("read position.*"+refused, "run", load("hr/load.dsl", "", "hr"))
	m.expect("^id 1 exit", "artifact", "get", m.finish(noWarning, load("hr/load.dsl", "@name(hr-load)", "hr"))+"/out")
	m.expect("^(id)? exit", "artifact", "get", m.finish(noWarning, load("moved.dsl", "@name(load)", "sales"), "--param", "day=2")+"/out")

	// Both runs are admitted before there is a position.
	m.runCLI("node", "drain", "n1", "--reason", "test")
	first := m.expect(noWarning, "run", load("sales/race.dsl", "", "sales"))
	second := m.expect(noWarning, "run", load("hr/race.dsl", "", "hr"), "--dependency", "afterok:"+first)
	m.runCLI("node", "resume", "n1")
	m.expect(refused, "watch", second)

	other := func(table, name, section, keys string) string {
		return m.pipeline(table+"/"+name+".dsl", section, "@source(DB, name=in, table="+table+keys, toOutput)
	}
	const rule, daily, fast = `) @quality("rowCountChange", mustBeLessThan=50)`, `@schedule("0 6 1 1 *")`, "@checkpoint(every=100ms)"
	m.finish("", other("sales", "counted", "", rule))
	m.finish("", other("hr", "counted", "", `) @quality("rowCount", mustBe=1)`))
	m.expect("row count history.*"+refused, "run", other("hr", "counted", "", rule))
	m.finish("takes it over", other("hr", "counted", "", rule), "--reread")

	m.expect("^daily runs", "schedule", "add", other("sales", "daily", daily, ")"))
	m.expect("the schedule.*"+refused, "schedule", "add", other("hr", "daily", daily, ")"))
	m.expect("replaces the existing schedule.*status 0", "schedule", "add", other("sales", "daily", daily+" @owner(ann)", ")"))

	stream := m.expect("submitted", "run", other("sales", "follow", fast, ", follow=true)"))
	m.expect("the checkpoint.*"+refused, "run", "--replace", other("hr", "follow", fast, ", follow=true)"))
	m.runCLI("stop", "--kill", stream)
	m.interrupt()
}

//test:covers controlplane/services/catalog controlplane/services/forgetting controlplane/governance internal/data/dataset
func TestDatasetsBetweenPipelines(t *testing.T) {
	m := newTeam(t, `CREATE TABLE everyone (id bigint, mail text) PARTITION BY RANGE (id);
		CREATE TABLE people PARTITION OF everyone DEFAULT PARTITION BY RANGE (id); CREATE TABLE part PARTITION OF people DEFAULT;
		CREATE TABLE copy (id bigint, contact text); INSERT INTO people VALUES (2, 'ann@example.org');
		CREATE VIEW renamed (k, address) AS TABLE people; CREATE MATERIALIZED VIEW stored AS SELECT k, lower(address) AS low FROM renamed;
		CREATE VIEW declared AS TABLE people; CREATE VIEW early AS SELECT id, mail AS early FROM people; CREATE VIEW queried (k, m) AS TABLE people`)
	m.write("plain.odcs.yaml", strings.Replace(ordersContract, ", tags: [pii]", "", 1))
	m.write("orders.odcs.yaml", ordersContract)
	m.write("raw.csv", "id,mail\n1,ann@example.org\n")
	const people, raw = "@source(DB, table=people)", `@source("file://raw.csv") @contract("orders.odcs.yaml")`
	s3 := servers.StartS3(t)
	s3.Bucket(t, "lake")
	t.Setenv("RUNINK_SECRET_LAKE", s3.Key+":"+s3.Secret)
	m.runCLI("secret", "put", "--herd", "dev", "--file", m.write("secret", os.Getenv("RUNINK_SECRET_LAKE")), "lake")
	m.runCLI("herd", "egress", "allow", "dev", strings.TrimPrefix(s3.Endpoint, "http://"))
	inLake := `", endpoint="` + s3.Endpoint + `", region="us-east-1") @secret("lake", as="auth")`
	readers := map[string]string{"before the mark": m.finish("", m.pipeline("early.dsl", "", people, `@sink("file://early.csv", name=out)`))}
	readers["a view before the mark"] = m.finish(noWarning, m.pipeline("view.dsl", "", "@source(DB, table=early, resume=true, growing=id)", `@sink("file://view.csv", name=out)`))
	writer := m.finish("", m.pipeline("write.dsl", "", raw, "@sink(DB, table=people, name=table)", `@sink("file://by/{id}.csv", name=parts)`, `@sink("file://all.jsonl")`,
		`@sink("iceberg://s3://lake/people`+inLake))
	m.write("by/7.csv", "id,mail\n7,ann@example.org\n")
	m.write("fetched.jsonl", m.runCLI("artifact", "get", writer+"/all"))
	masking := m.pipeline("write.dsl", "", "@source(DB, table=people, name=in)", "@sink(DB, table=people, mask=true, name=out)")
	m.expect("the sink has no PII columns to mask.*status [^0]", "run", "--local", masking)
	m.expect(`^id,mail( \d,\*\*\*)+ exit`, "artifact", "get", m.finish("so the sink masks it", masking)+"/out")
	for i, blocks := range []string{
		people + "\n\n" + `@step("rename", contact=mail)` + "\n\n@sink(DB, table=copy, name=copy)",
		"@source(DB, table=COPY)",
		"@source(DB, table=part)",
		"@source(DB, table=everyone)",
		"@source(DB, table=stored)",
		`@source(DB, query="SELECT address AS a FROM renamed")`,
		`@source(DB, table=declared) @contract("plain.odcs.yaml")`,
		`@source("file://by/7.csv", header=false)`,
		`@source("iceberg://s3://lake/people` + inLake,
		`@source(DB, query="SELECT mail FROM people")`,
		`@source(DB, query="SELECT lower(mail) AS address FROM people")`,
		`@source("file://by/7.csv")`,
		`@source("file://fetched.jsonl")`,
	} {
		unique := fmt.Sprintf(`@step("derive", n="%d")`, i) // Equal outputs would share their marks anyway.
		readers[blocks] = m.finish("", m.pipeline("read.dsl", "", blocks, unique, toOutput))
	}
	viewer := m.cli()
	viewer.Env = []string{"RUNINK_API_KEY=" + regexp.MustCompile(`rk_\S+`).FindString(m.runCLI("apikey", "create", "--herd", "dev", "--role", "viewer"))}
	for reader, id := range readers {
		if got, err := viewer.Run(m.ctx, "artifact", "get", id+"/out"); err != nil || strings.Contains(got, "ann@") || !strings.Contains(got, "***") {
			t.Errorf("%s: a viewer got %q, %v", reader, got, err)
		}
		m.expect(id, "forget", "ann@example.org", "--herd", "dev", "--dry-run")
	}
	m.expect(`^[^@]*22P02[^@]*$`, "run", "--wait", m.pipeline("cast.dsl", "", `@source(DB, query="SELECT id, mail::int::text FROM people") @contract("orders.odcs.yaml")`, toOutput))
	m.runCLI("herd", "mask", "dev", "on")
	m.expect(` m \*\*\* exit`, "sql", "--herd", "dev", "--format", "csv", "SELECT max(upper(mail)) AS m FROM read('"+m.database+"', table => 'people', secret => 'db')")
	login := m.write("login", os.Getenv("RUNINK_SECRET_DB"))
	t.Setenv("RUNINK_SECRET_DB", "wrong:password")
	m.expect(` k,m 2,\*\*\* exit`, "sql", "--herd", "dev", "--format", "csv", "--secret", "db=@"+login,
		"SELECT * FROM read('"+m.database+"', table => 'queried', secret => 'db') WHERE k = 2 LIMIT 1")
	declared := m.pipeline("declared.dsl", "", `@source(DB, table=declared) @contract("plain.odcs.yaml")`, toOutput)
	m.expect("^warning: if its database has PII marks.*status 0", "build", declared)
	t.Setenv("RUNINK_SECRET_DB", "")
	m.expect(`^\S+declared.bundle.*status 0`, "build", declared)
	m.write("go/go.mod", "module example.com/team\n\ngo 1.26\n")
	m.write("go/steps.go", "package team\n\ntype Person struct{ Mail string }\n\nfunc Keep(p Person) (Person, error) { return Person{Mail: p.Mail}, nil }\n")
	m.write("go/fetched.jsonl", m.runCLI("artifact", "get", writer+"/all"))
	inGo := m.pipeline("go/steps.dsl", "", `@source("file://fetched.jsonl")`, `@step("Keep")`, toOutput)
	m.expect(`^mail \*\*\* exit`, "artifact", "get", m.finish("so the sink masks it", inGo)+"/out")

	m.write("orders.odcs.yaml", strings.Replace(ordersContract, ", tags: [pii]", "", 1))
	m.write("raw.csv", "id,mail\n3,bob@example.org\n")
	unmarked := m.pipeline("write.dsl", "", raw, toOutput)
	m.expect("3,bob@", "artifact", "get", m.finish("", unmarked)+"/out")
	m.runCLI("catalog", "set", "dev/file://raw.csv", "--column", "mail", "--tag", "pii")
	m.expect(`3,\*`, "artifact", "get", m.finish("so the sink masks it", unmarked)+"/out")

	m.write("k.csv", "k\n1\n")
	m.write("out/k2.csv", "k\n0\n")
	copying := m.pipeline("copy.dsl", "", `@source("file://k.csv")`, `@sink("file://out/k2.csv")`)
	m.finish(noWarning, copying)
	copied := m.finish(noWarning, copying)
	m.expect(`^dev/file://out/k2.csv [^└├]* └─ dev/file://k.csv [^└├]*$`, "lineage", "--up", "dev/file://out/k2.csv")
	m.expect(`^dev/file://k.csv [^└├]*$`, "lineage", "--up", "dev/file://k.csv")
	const stale = "not the output that run "
	next := m.pipeline("next.dsl", "", `@source("file://out/k2.csv")`, `@sink("file://k3.csv")`)
	m.finish(stale+copied, next)
	m.finish(stale+copied, m.pipeline("sub/next.dsl", "", `@source("file://../out/k2.csv")`, `@sink("file://k4.csv")`), "--dependency", "afterok:"+copied)
	m.write("out/k2.csv", "k\n1\n")
	m.finish(noWarning, next, "--dependency", "afterok:"+copied)
	m.write("renamed.csv", "k\n1\n")
	m.finish(noWarning, m.pipeline("back.dsl", "", `@source("file://renamed.csv")`, `@sink("file://k.csv")`))
	m.expect(`^dev/file://k.csv .*renamed.csv .*out/k2.csv`, "lineage", "--up", "dev/file://k.csv")
	m.interrupt()
}
