//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/netcluster"
)

const lookupSteps = `package lookup

import (
	"fmt"
	"io"
	"net/http"

	"example.org/lookup/contracts"
	"github.com/runink/runink/sdk"
)

// Lookup asks a server for the name of each id.
func Lookup(ctx *sdk.Context, r contracts.Row) (contracts.Row, error) {
	api, _ := ctx.Param("api")
	c := &http.Client{Transport: &http.Transport{DialContext: ctx.Dial, DisableKeepAlives: true}}
	token, err := ctx.Token(api)
	if err != nil {
		return r, err
	}
	req, err := http.NewRequest("GET", fmt.Sprintf("http://%s/%d", api, r.ID), nil)
	if err != nil {
		return r, err
	}
	req.Header.Set("Authorization", "Bearer "+token)
	a, err := c.Do(req)
	if err != nil {
		return r, err
	}
	defer a.Body.Close()
	name, err := io.ReadAll(a.Body)
	r.Name = string(name)
	return r, err
}
`

// A Go step asks a server that its pipeline names: in a local run, and in a cluster if the herd allows it. A node is
// never reached that way, and the run says why. The server answers only the holder of the step's token.
//
//test:covers agent internal/egress controlplane/services/slicetokens sdk pipeline/runtime
func TestStepsConnect(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	l, err := net.Listen("tcp", netcluster.Operator+":0")
	if err != nil {
		t.Fatal(err)
	}
	cluster := threeNodes(ctx, t, 0)
	guard := newTokenGuard(t, cluster.Nodes[0].Address.String())
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := guard.admit(ctx, r, "herd/sales/pipeline/lookup/step/Lookup"); err != nil {
			http.Error(w, err.Error(), http.StatusUnauthorized)
			return
		}
		fmt.Fprint(w, "name of ", r.URL.Path[1:])
	})}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(l) }()
	defer func() {
		if err := errors.Join(s.Close(), <-ended); !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	}()
	address := l.Addr().String()

	u := &warehouseUser{t: t, dir: t.TempDir()}
	if err := os.Mkdir(filepath.Join(u.dir, "contracts"), 0o755); err != nil {
		t.Fatal(err)
	}
	u.write("go.mod", "module example.org/lookup\n\ngo 1.26\n")
	u.write("steps.go", lookupSteps)
	u.write("contracts/row.go", "package contracts\n\ntype Row struct {\n\tID   int    `json:\"id\"`\n\tName string `json:\"name\"`\n}\n")
	u.write("rows.jsonl", `{"id":1,"name":""}`+"\n"+`{"id":2,"name":""}`+"\n")
	pipeline := u.write("lookup.dsl", `Feature: Names

  @param("api", type=string)
  Scenario: Names

    @source("file://rows.jsonl", on_error=fail) @contract("contracts.Row")

    @step("Lookup") @egress("${api}") @token("${api}") @affinity(colocate_with="step:rows")

    @sink("file://named.jsonl", on_error=fail)

    @dlq("file://bad.jsonl")
`)
	u.c = cluster
	const want = `{"id":1,"name":"name of 1"}` + "\n" + `{"id":2,"name":"name of 2"}` + "\n"
	if out, err := u.c.CLI.Run(ctx, "run", "--local", pipeline, "--param", "api="+address); err == nil || !strings.Contains(err.Error(), "RUNINK_STEP_TOKEN") {
		t.Errorf("a local run without a token: %v\n%s", err, out)
	}
	t.Setenv("RUNINK_STEP_TOKEN", localToken)
	u.Type("run", "--local", pipeline, "--param", "api="+address)
	if got, err := os.ReadFile(filepath.Join(u.dir, "named.jsonl")); err != nil || string(got) != want {
		t.Errorf("the local run wrote %q, %v", got, err)
	}

	u.Type("herd", "put", "sales")
	file := filepath.Join(u.dir, "id")
	run := func(api string) (string, error) {
		return u.c.CLI.Run(ctx, "run", pipeline, "--herd", "sales", "--param", "api="+api, "--wait", "--id-file", file)
	}
	id := func() string {
		t.Helper()
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(text))
	}
	if out, err := run(address); err == nil || !strings.Contains(err.Error(), "runink herd egress allow sales "+address) {
		t.Fatalf("a run that the herd does not allow: %v\n%s", err, out)
	}
	u.Type("herd", "egress", "allow", "sales", address)
	if out, err := run(address); err == nil || !strings.Contains(out+err.Error(), "runink cluster address") {
		t.Fatalf("a token from a cluster without an outside address: %v\n%s", err, out)
	}
	u.Type("cluster", "address", guard.issuer, "--cert", guard.certificate, "--key", guard.key)
	u.Type("cluster", "rotate", "token-key", "--revoke")
	if out, err := run(address); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if got := u.Type("artifact", "get", id()+"/named"); got != want {
		t.Errorf("the run wrote %q", got)
	}
	if out := u.Type("netpol", "explain", id()); !strings.Contains(out, address) {
		t.Errorf("whom the run may connect to:\n%s", out)
	}

	// A network can be allowed that has the nodes in it.
	u.Type("herd", "egress", "allow", "sales", "10.77.0.0/24:9")
	node := u.c.Nodes[0].Address.String() + ":9"
	out, err := run(node)
	if err == nil || !strings.Contains(out+err.Error(), "runink herd egress allow sales "+node) {
		t.Errorf("a run whose step wants to reach a node: %v\n%s", err, out)
	}
}
