package main

import (
	"bufio"
	"cmp"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// The server runs in an operator's context, and must not use that operator's certificate.
func TestSlurmrestdUsesOnlyTheCallersToken(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := startRealCluster(t)
	c.mustRun("herd", "put", "analytics")
	c.mustRun("account", "put", "ada-portal", "--herd", "analytics", "--role", "runner")
	c.mustRun("user", "put", "ada", "--uid", "2001", "--gid", "2000", "--herds", "analytics", "--logins", "account:analytics/ada-portal")
	key := func(flags ...string) string {
		_, rest, _ := strings.Cut(c.mustRun(append([]string{"apikey", "create", "--herd", "analytics"}, flags...)...), "\n\n")
		return strings.Fields(rest)[0]
	}
	cmd := c.command("slurmrestd", "--listen", "127.0.0.1:0")
	out, err := cmd.StdoutPipe()
	if err := cmp.Or(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	_, address, _ := strings.Cut(strings.TrimSpace(line), " at ")
	for token, want := range map[string]int{"": 401, "wrong": 401, key("--role", "viewer"): 403, key("--account", "ada-portal"): 200} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/slurm/v0.0.42/jobs", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("X-SLURM-USER-TOKEN", token)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("token %q: status %d, want %d", token, resp.StatusCode, want)
		}
	}
	if err := cmp.Or(cmd.Process.Signal(os.Interrupt), cmd.Wait()); err != nil {
		t.Error(err)
	}
}
