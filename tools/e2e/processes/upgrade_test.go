//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/tools/e2e/shop"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

func TestMain(m *testing.M) {
	os.Exit(namespaces.Main(m.Run, func() error { return errors.Join(fetchReleases(), installClients()) }))
}

// threeNodes starts a cluster of the current build with three control nodes and the given number of additional
// workers. The cluster is destroyed when the test finishes.
func threeNodes(ctx context.Context, t *testing.T, workers int) *namespaces.Cluster {
	t.Helper()
	program, err := Build(ctx, "", false)
	if err != nil {
		t.Fatal(err)
	}
	return testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: program, Nodes: 3, Workers: workers})
}

// A cluster on the previous release is upgraded node by node under load, once with the leader first and once with
// the leader last. No run, secret, API key or audit record is lost, and the old release's CLI keeps working.
//
//test:covers api controlplane agent internal/plan internal/apiclient pipeline/bundle pipeline/runtime
func TestUpgradeUnderLoad(t *testing.T) {
	oldBinary, err := Build(t.Context(), released.Newest(), false)
	if err != nil {
		t.Fatal(err)
	}
	newBinary, err := Build(t.Context(), "", false)
	if err != nil {
		t.Fatal(err)
	}
	for _, leaderFirst := range []bool{true, false} {
		t.Run(fmt.Sprintf("leader first=%v", leaderFirst), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			defer cancel()
			c := testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: oldBinary, Nodes: 3})
			u := shop.New(t, c.CLI, "../shop/orders")
			firstRun, err := u.Run(ctx)
			if err != nil {
				t.Fatal(err)
			}
			var key struct {
				Secret string `json:"secret"`
			}
			if err := u.CLI.JSON(ctx, &key, "apikey", "create", "--herd", "shop", "--role", "viewer", "--name", "old"); err != nil {
				t.Fatal(err)
			}

			newCLI := &operator.CLI{Bin: string(newBinary), Config: c.CLI.Config}
			copyFile(t, "testdata/stock.dsl", filepath.Join(u.Dir, "stock.dsl"))
			if _, err := newCLI.Run(ctx, "run", filepath.Join(u.Dir, "stock.dsl")); !strings.Contains(fmt.Sprint(err), "upgrade the cluster") {
				t.Errorf("a new plan on the old cluster: got %v, want the upgrade step", err)
			}

			l := u.Load(ctx)
			defer l.Stop()
			oldNodes := slices.Clone(c.Nodes)
			for len(oldNodes) > 0 {
				leader, err := c.Leader(ctx)
				if err != nil {
					t.Fatal(err)
				}
				i := slices.IndexFunc(oldNodes, func(n *namespaces.Node) bool { return (n == leader) == leaderFirst })
				i = max(i, 0)
				n := oldNodes[i]
				oldNodes = slices.Delete(oldNodes, i, i+1)
				t.Logf("upgrading %s; the leader is %s", n.Name, leader.Name)
				n.Program = newBinary
				if err := errors.Join(n.Shutdown(), n.Boot(ctx), c.Ready(ctx)); err != nil {
					t.Fatal(err)
				}
				// Wait for runs that start while the cluster has mixed releases.
				goal := l.Count() + 3
				wait.For(ctx, t, "more runs finish", func() error {
					if got := l.Count(); got < goal {
						return fmt.Errorf("got %d finished runs and failed commands, want %d", got, goal)
					}
					return nil
				})
			}
			l.Stop()
			if len(l.Errs) > 0 {
				t.Errorf("%d commands failed during the upgrade: %v", len(l.Errs), errors.Join(l.Errs...))
			}
			t.Logf("%d runs and %d writes during the upgrade", len(l.Runs), len(l.Herds))
			if len(l.Runs) == 0 || len(l.Herds) == 0 {
				t.Error("the load completed no runs or no writes")
			}

			if err := wait.Until(ctx, "the state version is upgraded", func() error {
				out, err := newCLI.Run(ctx, "cluster", "status")
				if err == nil && !strings.Contains(out, fmt.Sprintf("state version  %d\n", barn.StateVersion)) {
					err = errors.New(out)
				}
				return err
			}); err != nil {
				t.Error(err)
			}
			for _, cli := range []*operator.CLI{c.CLI, newCLI} {
				u.CLI = cli
				for _, id := range append([]string{firstRun}, l.Runs...) {
					if err := u.CheckOutput(ctx, id); err != nil {
						t.Error(err)
					}
				}
				herds := u.MustExec("herd", "list")
				for _, h := range l.Herds {
					if !strings.Contains(herds, h+" ") && !strings.Contains(herds, h+"\n") {
						t.Errorf("herd %s was acknowledged but is missing", h)
					}
				}
				if newRun, err := u.Run(ctx); err != nil {
					t.Errorf("a run with the secret from before the upgrade failed: %v", err)
				} else if err := u.CheckOutput(ctx, newRun); err != nil {
					t.Error(err)
				}
				cmd := cli.Cmd(ctx, "ps", firstRun)
				cmd.Env = append(cmd.Env, "RUNINK_API_KEY="+key.Secret)
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("the API key from before the upgrade was rejected: %v\n%s", err, out)
				}
			}
			if out := u.MustExec("audit", "--limit", "1000"); !strings.Contains(out, "secrets.") {
				t.Errorf("the audit log has no entry for secrets:\n%s", out)
			}
		})
	}
}
