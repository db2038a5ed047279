//go:build cluster

package devnode

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/llm/llmtest"
	"github.com/runink/runink/tools/servers"
)

//test:covers agent/cache agent/pipeline pipeline/execstep pipeline/compile/external internal/egress/localproxy cmd/runink/upload_packages.go
func TestPythonStepWithPackagesAndEgress(t *testing.T) {
	home := t.TempDir() // The interpreter is in a virtual environment, below a directory that the slice's user cannot enter.
	out, err := exec.CommandContext(t.Context(), servers.Python(t), "-m", "venv", "--without-pip", "--system-site-packages", filepath.Join(home, "venv")).CombinedOutput()
	if err := errors.Join(err, os.Chmod(home, 0o700)); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	m := &team{devProcess: start(t, []string{plan.PythonVariable + "=" + filepath.Join(home, "venv/bin/python3")}), dir: t.TempDir()}
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, strings.ToUpper(r.URL.Path[1:])) }))
	defer service.Close()
	address, packages := service.Listener.Addr().String(), filepath.Join(m.dir, "build/site-packages")
	servers.InstallWheel(t, packages, `WORD = "hello"`)
	m.write("in.csv", "name\nann\n")
	m.write("out.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: out, properties: [{name: text, logicalType: string}]}]}")
	write := func(separator string) {
		m.write("jobs/step.py", fmt.Sprintf(`import greeting, urllib.request
def f(rows):
    return [greeting.WORD + %q + urllib.request.urlopen("%s/" + n).read().decode() for n in rows["name"].to_pylist()]
`, separator, service.URL))
	}
	write(" ")
	file := m.pipeline("jobs/greet.dsl", `@schedule("0 0 1 1 *")`, `@source("file://../in.csv")`,
		`@step("step.py:f", input=[name], output="../out.yaml", python="/opt/envs/absent/bin/python") @egress("`+address+`")`+
			` @requires(system="python", packages="../build/site-packages")`, toOutput)
	m.waitFor(upMessage)
	m.expect("egress allow.*status [^0]", "run", file)
	m.runCLI("herd", "egress", "allow", "dev", address)
	expectRun := func(want, file string) {
		t.Helper()
		m.expect("^name,text ann,"+want+" exit", "artifact", "get", m.finish("submitted", file)+"/out")
	}
	expectRun("hello ANN", file)
	write("-")
	expectRun("hello-ANN", file)
	unpacked, err := filepath.Glob(filepath.Join(m.dataDir(), "state/agent/cache/bundles/packages-*"))
	if len(unpacked) != 1 {
		t.Errorf("two bundles with the same packages have unpacked %q: %v", unpacked, err)
	}
	m.expect("status 0", "schedule", "add", file)

	uploaded, neverUploaded := filepath.Join(m.dir, "jobs/a.bundle"), filepath.Join(m.dir, "jobs/b.bundle")
	m.runCLI("build", file, "--out", uploaded)
	servers.InstallWheel(t, packages, `WORD = "hi"`)
	m.runCLI("build", file, "--out", neverUploaded)
	m.write("build/site-packages/greeting/__init__.py", `WORD = "hey"`)
	m.expect("have changed since the bundle was built.*status [^0]", "run", neverUploaded)
	expectRun("hello-ANN", uploaded)
	expectRun("hey-ANN", file)
	m.interrupt()
}

// The example behaves as its README describes, and viewers see only masked annotations in what is made from them.
//
//test:covers examples/documents pipeline/format/blob controlplane/services/annotations internal/data/annotation
func TestDocumentsExample(t *testing.T) {
	dir := t.TempDir()
	copyDir := func(to, from string) {
		t.Helper()
		if err := os.CopyFS(filepath.Join(dir, to), os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
	}
	python := servers.Python(t)
	copyDir("", absolute(t, repository, "examples", "documents"))
	for _, name := range []string{"pypdf", "pypdf-6.14.2.dist-info"} {
		copyDir("build/site-packages/"+name, filepath.Join(servers.PyPDF(t), name))
	}
	model := llmtest.Start(t, func(w http.ResponseWriter, r *llmtest.Request) {
		topics := map[string]string{"Double charge": "billing", "VAT number": "billing", "Parcel lost": "shipping", "Password reset": "login"}
		r.Answer(w, llmtest.Label("topic", topics[r.Field("subject")], 0.9)...)
	})
	letters := filepath.Join(dir, "letters.dsl")
	m := &team{devProcess: start(t, []string{plan.PythonVariable + "=" + python, "RUNINK_LLM_LOCAL_URL=" + model.URL}, letters), dir: dir}
	m.waitFor(upMessage)
	query := func(want, text string) {
		t.Helper()
		m.expect(`^run \w+ `+want+" exit status 0", "sql", "--herd", "support", "--format", "csv", text)
	}
	awaitCounts := func(version int) {
		t.Helper()
		m.eventually("the counts", func() bool {
			history, _ := m.cli().Run(m.ctx, "table", "history", "letters_by_topic", "--herd", "support") // The table does not exist at first.
			return strings.Count(history, "replace") == version
		})
		query("topic,letters,lowest_confidence billing,2,0.9 login,1,0.9 shipping,1,0.9", "SELECT * FROM letters_by_topic")
	}
	query("path,body letters/parcel.pdf,Tracking stopped a week ago.*", "SELECT path, body FROM letters WHERE topic = 'shipping'")
	m.expect("status 0", "schedule", "add", filepath.Join(dir, "topics.dsl"))
	awaitCounts(1)
	again := m.finish("submitted", letters)
	m.expect("scan.pdf.*has no text|has no text.*scan.pdf", "artifact", "get", again+"/rejected", "--open")
	awaitCounts(2)
	query("record,step,source_model path=letters/charge.pdf,topics,local:tickets",
		"SELECT record, step, source_model FROM system.annotations WHERE run = '"+again+"' ORDER BY record LIMIT 1")

	m.runCLI("herd", "put", "empty")
	m.expect(`^run \w+ n 0 exit`, "sql", "--herd", "empty", "--format", "csv", "SELECT count(*) AS n FROM system.annotations")
	copied := m.finish("submitted", m.write("copy.dsl", `@herd(support)`+"\nScenario: S\n\n"+`@source("table://system.annotations", on_error=fail)`+"\n\n"+
		`@step("select", fields=[record, masked_record])`+"\n\n"+toOutput))
	viewer := m.cli()
	viewer.Env = []string{"RUNINK_API_KEY=" + regexp.MustCompile(`rk_\S+`).FindString(m.runCLI("apikey", "create", "--herd", "support", "--role", "viewer"))}
	if got, err := viewer.Run(m.ctx, "show", copied+"/out"); err != nil || !regexp.MustCompile(`\*\*\* +path=letters/charge.pdf`).MatchString(got) {
		t.Errorf("a viewer got %q, %v", got, err)
	}
	if got := m.runCLI("catalog", "search", "--herd", "support"); !strings.Contains(got, "table://system.annotations") {
		t.Errorf("the catalog lacks the table:\n%s", got)
	}
	m.interrupt()
}

//test:covers pipeline/format/blob connectors/s3
func TestBlobsInS3(t *testing.T) {
	store := servers.StartS3(t)
	store.Bucket(t, "archive")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": store.Key, "AWS_SECRET_ACCESS_KEY": store.Secret, "AWS_SESSION_TOKEN": "", "AWS_REGION": "us-east-1",
		"AWS_ENDPOINT_URL": store.Endpoint, "AWS_CA_BUNDLE": "", "AWS_EC2_METADATA_DISABLED": "true",
	} {
		t.Setenv(name, value)
	}
	m := &team{devProcess: start(t, nil), dir: t.TempDir()}
	m.waitFor(upMessage)
	m.write("in.csv", "k,v\na,1\nb,22\n")
	m.expect("status 0", "run", "--local", m.pipeline("fill.dsl", "", `@source("file://in.csv")`, `@sink("s3://archive/docs/{k}.csv")`))
	keys := fmt.Sprintf(`{"AccessKeyId": %q, "SecretAccessKey": %q}`, store.Key, store.Secret)
	m.runCLI("secret", "put", "--herd", "dev", "--file", m.write("keys", keys), "s3")
	m.runCLI("herd", "egress", "allow", "dev", strings.TrimPrefix(store.Endpoint, "http://"))
	read := m.pipeline("read.dsl", "", `@source("s3://archive/docs/", format=blob) @secret("s3", as="auth")`, toOutput)
	m.expect(`^path,size,content docs/a.csv,8,\\x6b2c760a612c310a docs/b.csv,9,\\x6b2c760a622c32320a exit`, "artifact", "get", m.finish("submitted", read)+"/out")
	m.interrupt()
}
