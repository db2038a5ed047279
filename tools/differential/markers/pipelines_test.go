package markers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func (h *history) load() {
	const row = `{"id":%d,"city":"Oslo","email":%q,"salary":%s,"badge":%d,"friends":{%q:1}}` + "\n"
	rows := fmt.Sprintf(row, 1, h.email, h.salary, 7, h.friend) + fmt.Sprintf(row, 2, "bob", "1000", 2, h.friend)
	h.must(os.WriteFile(filepath.Join(h.dir, strings.TrimPrefix(peopleFile, "file://")), []byte(rows), 0o600))
	p := h.compilePipeline("load", "", fmt.Sprintf("@source(%q, name=in, on_error=fail)", peopleFile), sinkFor(plan.TableScheme+peopleTable))
	if h.placeOfMarks == inContract {
		h.record("the contract has the marks")
		marks := plan.Marks{}
		for _, column := range personalColumns() {
			marks["in"] = append(marks["in"], plan.Field{Name: column, PII: "personal"})
		}
		p, h.isMarked = p.WithMarks(marks), true
	}
	req := h.request(p, nil)
	req.Inputs = []*v1.RunInput{{Block: "in", Digest: h.upload([]byte(rows)), Size: int64(len(rows)), File: h.email + ".jsonl"}}
	h.run(req, "succeeded")
	h.addVersion(peopleTable, true)
}

func sinkFor(uri string) string { return fmt.Sprintf("@sink(%q, name=out, on_error=fail)", uri) }

// newTarget returns the URI of an output that nothing reads.
func (h *history) newTarget() string {
	return fmt.Sprintf(pick(h, "file://out%d.csv", "file://out%d.jsonl", "file://out%d.parquet", "table://out%d"), len(h.events))
}

// from returns an item of a FROM clause that has the people.
func (h *history) from() string {
	v := pick(h, h.people...)
	if v.isLatest {
		return v.table
	}
	return fmt.Sprintf("read('table://%s', version => %d)", v.table, v.number)
}

func (h *history) query() {
	text := pick(h,
		"SELECT * FROM PEOPLE",
		"SELECT id, upper(email) AS shout FROM PEOPLE WHERE id = 1",
		"SELECT id, city FROM PEOPLE WHERE email = ${who}",
		"SELECT email FROM PEOPLE WHERE email = 'LITERAL'",
		"SELECT id, email = 'LITERAL' AS found FROM PEOPLE",
		"SELECT count(*) AS n FROM PEOPLE WHERE email IN ('LITERAL', 'carl')",
		"SELECT city, max(salary) AS top, string_agg(email, ' ') AS everybody FROM PEOPLE GROUP BY city",
		"SELECT id, lag(salary) OVER (ORDER BY id) AS previous FROM PEOPLE",
		"SELECT city AS word FROM PEOPLE UNION ALL SELECT email FROM PEOPLE",
		"SELECT id, friends, {'mail': email} AS contact FROM PEOPLE",
		"SELECT regexp_matches(city, email || '(') AS fails FROM PEOPLE",
	)
	state := "succeeded"
	if strings.Contains(text, " AS fails ") {
		state = "failed"
	}
	h.runQuery(strings.NewReplacer("PEOPLE", h.from(), "LITERAL", h.email).Replace(text), h.newTarget(), state)
}

// join reveals the column badge through a column that equals it.
func (h *history) join() {
	if !h.hasNumbers {
		h.runQuery("SELECT n::BIGINT AS n FROM (VALUES (2), (5), (7)) AS v (n)", "table://numbers", "succeeded")
		h.hasNumbers = true
	}
	text := pick(h,
		"SELECT id, 'twin-' || n::TEXT AS twin FROM PEOPLE JOIN numbers ON n = badge",
		"SELECT id, 'twin-' || n::TEXT AS twin FROM numbers, PEOPLE WHERE n + 1 = badge + 1",
		"SELECT 'twin-' || n::TEXT AS twin FROM numbers WHERE n IN (SELECT badge FROM PEOPLE)",
		"SELECT 'twin-' || n::TEXT AS twin FROM numbers WHERE n = (SELECT max(badge) FROM PEOPLE)",
		"SELECT 'twin-' || n::TEXT AS twin FROM numbers WHERE EXISTS (SELECT 1 FROM PEOPLE WHERE badge = n)",
		"SELECT id, 'twin-' || n::TEXT AS twin FROM PEOPLE LEFT JOIN numbers ON n IS NOT DISTINCT FROM badge",
		"SELECT 'twin-' || n::TEXT AS twin FROM (SELECT n FROM numbers INTERSECT SELECT badge FROM PEOPLE) AS common",
	)
	h.runQuery(strings.ReplaceAll(text, "PEOPLE", h.from()), h.newTarget(), "succeeded")
}

func (h *history) copyTable() {
	name := fmt.Sprint("copy", len(h.events))
	h.runQuery("SELECT * FROM "+h.from(), plan.TableScheme+name, "succeeded")
	h.addVersion(name, true)
}

// replaceTable leaves the people only in earlier versions of a table.
func (h *history) replaceTable() {
	name := pick(h, h.people...).table
	h.runQuery("SELECT 1 AS id, 'nobody' AS note", plan.TableScheme+name, "succeeded")
	h.addVersion(name, false)
}

func (h *history) runQuery(text, target, state string) {
	h.record("%s, to %s", text, target)
	q := &compile.Query{File: "query", Text: text, Sink: target, Table: func(name string) string { return plan.TableScheme + name }}
	var params map[string]string
	if strings.Contains(text, "${who}") {
		q.Params, params = []plan.Param{{Name: "who", Type: "string"}}, map[string]string{"who": h.email}
	}
	h.run(h.request(h.planOf(q.Compile(h.withTables(), h.dir)), params), state)
}

// filter runs a pipeline that looks a person up, measures a salary, has a careless step, and may also have a schedule.
func (h *history) filter() {
	v, name := pick(h, h.people...), fmt.Sprint(pick(h, "quiet", printsToLog, printsInError), len(h.events))
	source := fmt.Sprintf(`@source("table://%s", name=in, on_error=fail, version=%d)`, v.table, v.number)
	severity := pick(h, "warn", "warn", "block")
	rule := fmt.Sprintf(`@quality("sql", query="SELECT max(salary) FROM {object}", mustBeLessThan=5, severity=%s)`, severity)
	header := fmt.Sprintf("@param(who, type=string, default=%q)\n@schedule(\"0 6 1 1 *\")\n", pick(h, "nobody", h.email))
	step := fmt.Sprintf(`@step("filter", where="email == %s", on_error=fail)`, pick(h, "${who}", "'"+h.email+"'"))
	p := h.compilePipeline(name, header, source+" "+rule, step, sinkFor(h.newTarget()))
	if !strings.HasPrefix(name, "quiet") {
		p.Slices[0].Secrets = []plan.Secret{{Path: secretPath, Env: "PW"}}
		p.Find("in").Secrets = p.Slices[0].Secrets
	}
	req, state := h.request(p, map[string]string{"who": h.email}), "succeeded"
	if severity == "block" || strings.HasPrefix(name, printsInError) {
		state = "failed"
	}
	h.run(req, state)
	_, err := v1.NewScheduleServiceClient(h.operator).Put(h.ctx, &v1.PutScheduleRequest{Herd: h.herd, BundleDigest: req.BundleDigest, Params: req.Params})
	h.must(err)
	h.names = append(h.names, name)
}

func (h *history) compilePipeline(name, header string, blocks ...string) *plan.Plan {
	h.record("pipeline %s: %s", name, strings.Join(blocks, " "))
	text := fmt.Sprintf("@name(%s)\n@herd(%s)\n%sScenario: S\n\n%s\n", name, h.herd, header, strings.Join(blocks, "\n\n"))
	return h.planOf(compile.SourceForCluster(h.withTables(), h.dir, name+".dsl", []byte(text)))
}

func (h *history) withTables() context.Context {
	return compile.WithTableCatalog(h.ctx, func(compile.TableCatalog) compile.TableCatalog {
		return herdTables{v1.NewTableServiceClient(h.operator), h.herd}
	})
}

func (h *history) planOf(result *compile.Result, err error) *plan.Plan {
	h.must(err)
	if result.Diags.HasErrors() {
		h.T.Fatalf("%s: %v", h, result.Diags)
	}
	return result.Plans[0]
}

func (h *history) request(p *plan.Plan, params map[string]string) *v1.SubmitRunRequest {
	return &v1.SubmitRunRequest{Herd: h.herd, BundleDigest: h.upload(inprocess.BundleOf(h.T, p)), Params: params}
}

func (h *history) upload(content []byte) string {
	digest, err := inprocess.Upload(h.ctx, h.operator, h.herd, content)
	h.must(err)
	h.inspect(digest)
	return digest
}

// inspect makes the digest of a blob a marker if the blob has one, because a digest confirms a guess.
func (h *history) inspect(digest string) {
	content, err := h.download(h.ctx, digest)
	h.must(err)
	if containsAny(h.decode(content), h.values()) != "" {
		h.digests = slicesx.AppendNew(h.digests, strings.TrimPrefix(digest, "sha256:"))
	}
}

func (h *history) run(req *v1.SubmitRunRequest, state string) {
	runs := v1.NewRunServiceClient(h.operator)
	run, err := runs.Submit(h.ctx, req)
	h.must(err)
	watch, err := runs.Watch(h.ctx, &v1.WatchRunRequest{Id: run.Id})
	for err == nil && run.Ended == nil {
		run, err = watch.Recv()
	}
	h.must(err)
	if run.State != state {
		h.T.Fatalf("%s: the run has %s: %s", h, run.State, run.Reason)
	}
	h.runs = append(h.runs, run.Id)
	h.inspect(run.BundleDigest)
	for _, in := range run.Inputs {
		h.datasets = append(h.datasets, h.herd+"/"+in.Uri)
	}
	for _, out := range run.Outputs {
		h.datasets = slicesx.AppendNew(h.datasets, h.herd+"/"+out.Uri)
		if name, isTable := strings.CutPrefix(out.Uri, plan.TableScheme); isTable {
			h.names = slicesx.AppendNew(h.names, name)
		}
		h.inspect(out.Parts[0].Digest)
	}
}
