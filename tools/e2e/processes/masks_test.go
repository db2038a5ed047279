//go:build cluster

package processes

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// plantedPII is the personal data that must never be visible to a viewer.
const plantedPII = "ann.planted"

const peopleContract = `{apiVersion: v3.1.0, kind: DataContract, schema: [{name: people, properties: [
  {name: id, logicalType: integer, required: true},
  {name: email, logicalType: string, required: true, tags: [pii]},
  {name: city, logicalType: string},
  {name: card, logicalType: string, tags: [pii], customProperties: [{property: mask, value: tokenize}]}]}]}
`

const peoplePipeline = `@source("file://people.csv") @contract("people.odcs.yaml")

@step("derive", contact="'mailto:' + email")

@sink("file://out.csv", name=text)

@sink("file://out.parquet", name=binary)

@sink("file://by/{email}.avro", name=many)

@step("select", fields=[id, city])

@sink("file://cities.csv")

@dlq("file://bad.jsonl")
`

// runBlobs holds the blob digests in the output of `ps -o json`.
type runBlobs struct {
	Inputs  []struct{ Digest string }
	Outputs []struct {
		Block string
		Parts []struct{ Digest string }
	}
}

// checkMasking plants personal data in a run, and searches for it in everything that a viewer can get through the
// CLI, the web UI and REST.
func (u *warehouseUser) checkMasking() {
	t := u.t
	u.write("people.odcs.yaml", peopleContract)
	u.write("people.csv", "id,email,city,card\n1,"+plantedPII+"@example.org,Oslo,"+plantedPII+"\nx,"+plantedPII+"@example.org,Bergen,\n")
	pipeline := u.write("people.dsl", peoplePipeline)
	id, _ := u.runToEnd(pipeline)
	viewer, runner := u.newReader("viewer", u.nodeOf(id)), u.newReader("runner", u.nodeOf(id))
	var run, stored runBlobs // The viewer gets opaque digests for what it may not read.
	if err := errors.Join(viewer.cli.JSON(t.Context(), &run, "ps", id), runner.cli.JSON(t.Context(), &stored, "ps", id)); err != nil {
		t.Fatal(err)
	}
	for i, o := range run.Outputs {
		personal := o.Block != "cities" && o.Block != "bad"
		blob := map[*reader]string{viewer: "/v1/blobs/" + o.Parts[0].Digest, runner: "/v1/blobs/" + stored.Outputs[i].Parts[0].Digest}
		for method, get := range map[string]func(*reader) string{
			"artifact get":    func(r *reader) string { return r.fetch(id + "/" + o.Block) },
			"web UI":          func(r *reader) string { return r.get("/ui/runs/" + id + "/outputs/" + o.Block) },
			"web UI download": func(r *reader) string { return r.get("/ui/runs/" + id + "/outputs/" + o.Block + "/1") },
			"REST":            func(r *reader) string { return r.get(blob[r] + "?accept_masked=true") },
		} {
			got := get(viewer)
			if strings.Contains(got, plantedPII) || o.Block != "bad" && !strings.Contains(got, "Oslo") || personal && !strings.Contains(got, "***") {
				t.Errorf("%s of %s as a viewer: got %.3000q, want the rows with personal data masked", method, o.Block, got)
			}
			if got := get(runner); strings.Contains(got, plantedPII) != personal {
				t.Errorf("%s of %s as a runner: got %.3000q, want the rows unmasked", method, o.Block, got)
			}
		}
		if got := viewer.get(blob[viewer] + "?run=" + id); strings.HasPrefix(got, "403") != personal {
			t.Errorf("raw blob of %s as a viewer: got %q, want 403 if and only if it has personal data", o.Block, got)
		}
	}
	input := "/v1/blobs/" + run.Inputs[0].Digest + "?accept_masked=true"
	if got := viewer.get(input); !strings.HasPrefix(got, "403") || !strings.Contains(got, "the runner role") || !strings.Contains(runner.get("/v1/blobs/"+stored.Inputs[0].Digest), plantedPII) {
		t.Errorf("input blob: a viewer got %q; want 403 for a viewer and the data for a runner", got)
	}
	if got := viewer.command("show", id+"/text"); strings.Contains(got, plantedPII) || !strings.Contains(got, "personal data is masked: email, card, contact") {
		t.Errorf("show as a viewer: got %s, want masked rows and a note that lists the masked columns", got)
	}
	if got := viewer.command("ps", id, "-o", "json") + viewer.get("/ui/runs/"+id+"/logs") + viewer.command("lineage", id, "-o", "json"); strings.Contains(got, plantedPII) {
		t.Errorf("ps, logs or lineage reveals personal data to a viewer: %s", got)
	}

	token := regexp.MustCompile(`tok_[0-9a-f]{32}`).FindString(viewer.fetch(id + "/text"))
	u.mustRun("herd", "mask", "sales", "on")
	u.mustRun("herd", "put", "sales") // updating the quota must not turn masking off
	id, _ = u.runToEnd(pipeline)
	if got := u.mustRun("artifact", "get", id+"/text"); token == "" || got != "id,email,city,card,contact\n1,***,Oslo,"+token+",***\n" {
		t.Errorf("with masking on, the sink wrote %q; want masked rows with the token that a viewer got, %q", got, token)
	}
	u.write("people.odcs.yaml", strings.Replace(peopleContract, "integer,", "integer, tags: [pii],", 1))
	if _, err := u.c.Run(t.Context(), "run", pipeline, "--herd", "sales"); err == nil || !strings.Contains(err.Error(), `cannot mask pii column "id"`) {
		t.Errorf("column that cannot be masked was not rejected: %v", err)
	}
	u.mustRun("herd", "mask", "sales", "off")
}

// reader is the holder of an API key, with a CLI and a web UI session.
type reader struct {
	u       *warehouseUser
	cli     operator.CLI
	key     string
	browser *http.Client
	address string
}

func (u *warehouseUser) newReader(role string, node *namespaces.Node) *reader {
	t := u.t
	r := &reader{u: u, cli: *u.c.CLI, address: "https://" + net.JoinHostPort(node.Address.String(), "7460")}
	r.key = regexp.MustCompile(`rk_\S+`).FindString(u.mustRun("apikey", "create", "--herd", "sales", "--role", role))
	r.cli.Env = append([]string{"RUNINK_API_KEY=" + r.key}, r.cli.Env...)
	roots, err := filepath.Glob(filepath.Join(filepath.Dir(r.cli.Config), "*", "root.crt"))
	if err != nil || len(roots) != 1 {
		t.Fatalf("root CA files = %q, %v; want exactly one", roots, err)
	}
	root, err := os.ReadFile(roots[0])
	if err != nil {
		t.Fatal(err)
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(root)
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	r.browser = &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trusted, ServerName: node.Name}}}
	t.Cleanup(r.browser.CloseIdleConnections)
	if got := r.read(r.browser.PostForm(r.address+"/ui/login", url.Values{"key": {r.key}})); !strings.HasPrefix(got, "200") {
		t.Fatalf("login: %s", got)
	}
	return r
}

// get returns the status code and body of the response.
func (r *reader) get(path string) string {
	req, err := http.NewRequestWithContext(r.u.t.Context(), http.MethodGet, r.address+path, nil)
	if err != nil {
		r.u.t.Fatal(err)
	}
	if strings.HasPrefix(path, "/v1/") {
		req.Header.Set("Authorization", "Bearer "+r.key)
	}
	return r.read(r.browser.Do(req))
}

func (r *reader) read(answer *http.Response, err error) string {
	if err != nil {
		r.u.t.Fatal(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		r.u.t.Fatal(err)
	}
	return fmt.Sprint(answer.StatusCode, " ", string(body))
}

// command runs a CLI command and returns its combined output.
func (r *reader) command(args ...string) string {
	out, err := r.cli.Cmd(r.u.t.Context(), args...).CombinedOutput()
	if err != nil {
		r.u.t.Errorf("runink %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// fetch downloads an output and returns the names and contents of its files.
func (r *reader) fetch(output string) string {
	dir := r.u.t.TempDir()
	r.command("artifact", "get", output, "-o", filepath.Join(dir, "out"))
	var all bytes.Buffer
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		all.WriteString(path + "\n" + string(content))
		return err
	})
	if err != nil {
		r.u.t.Fatal(err)
	}
	return all.String()
}
