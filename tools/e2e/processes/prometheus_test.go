//go:build cluster

package processes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

const prometheusExamples = "../../../examples/prometheus"

//test:covers tools/packages
func TestAlertRules(t *testing.T) {
	for _, args := range [][]string{{"check", "rules", "runink.rules.yml"}, {"test", "rules", "runink.rules.test.yml"}} {
		cmd := exec.CommandContext(t.Context(), "promtool", args...)
		cmd.Dir = prometheusExamples
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("promtool %s: %v; run `make setup` to install it\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// shippedQueries returns the dashboard's queries, and the alert expressions with their thresholds removed.
func shippedQueries(t *testing.T) (out []string) {
	t.Helper()
	var all struct {
		Groups []struct{ Rules []struct{ Expr string } }
		Panels []struct{ Targets []struct{ Expr string } }
	}
	for name, decode := range map[string]func([]byte, any) error{"runink.rules.yml": yaml.Unmarshal, "grafana-dashboard.json": json.Unmarshal} {
		text, err := os.ReadFile(filepath.Join(prometheusExamples, name))
		if err := errors.Join(err, decode(text, &all)); err != nil {
			t.Fatal(err)
		}
	}
	if len(all.Groups) == 0 || len(all.Panels) == 0 {
		t.Fatalf("rules or panels are missing: %v", all)
	}
	threshold := regexp.MustCompile(` [<=>]+ [0-9.*\s]+$`)
	for _, g := range all.Groups {
		for _, r := range g.Rules {
			if !strings.HasPrefix(r.Expr, "runink:problem{") { // has a series only while that problem exists
				out = append(out, threshold.ReplaceAllString(r.Expr, ""))
			}
		}
	}
	for _, p := range all.Panels {
		for _, target := range p.Targets {
			out = append(out, target.Expr)
		}
	}
	return out
}

// prometheusServer is a Prometheus process that scrapes a cluster.
type prometheusServer struct {
	address, log string
}

func startPrometheus(t *testing.T, c *namespaces.Cluster) *prometheusServer {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(prometheusExamples)); err != nil {
		t.Fatal(err)
	}
	found, err := filepath.Glob(filepath.Join(filepath.Dir(c.CLI.Config), "*", "root.crt"))
	if err != nil || len(found) != 1 {
		t.Fatalf("root CA files = %q, %v; want exactly one", found, err)
	}
	for _, name := range []string{"root.crt", "operator.crt", "operator.key"} {
		if err := os.Symlink(filepath.Join(filepath.Dir(found[0]), name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(dir, "prometheus.yml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	config := "global: {scrape_interval: 1s, evaluation_interval: 1s}\n" + strings.ReplaceAll(string(text), "10.0.0.11", c.Nodes[0].Address.String())
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	server := exec.CommandContext(t.Context(), "prometheus", "--config.file="+file, "--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+address)
	server.Stdout, server.Stderr = log, log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() }) // the server is killed, so Wait always fails
	return &prometheusServer{address: address, log: log.Name()}
}

// waitForSeries waits until each query returns at least one series.
func (p *prometheusServer) waitForSeries(ctx context.Context, t *testing.T, queries ...string) {
	t.Helper()
	for _, query := range queries {
		err := wait.Until(ctx, "Prometheus finds "+query, func() error {
			resp, err := http.Get("http://" + p.address + "/api/v1/query?query=" + url.QueryEscape(query))
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			var answer struct {
				Error string
				Data  struct{ Result []json.RawMessage }
			}
			if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || len(answer.Data.Result) > 0 {
				return err
			}
			return fmt.Errorf("no series: %s %s", resp.Status, answer.Error)
		})
		if err != nil {
			text, rerr := os.ReadFile(p.log)
			t.Fatalf("%v\n%s", errors.Join(err, rerr), text)
		}
	}
}
