//go:build cluster

package processes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/e2e/shop"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// The root CA is rotated while pipelines run, with one worker and one CLI still on the previous release. Until the
// rotation is finished, nodes that boot with the old root CA can rejoin. Afterwards, nodes and clients need only the
// new root CA.
//
//test:covers controlplane/identity controlplane/apiserver internal/trust/pki internal/apiclient agent
//test:covers controlplane/replica controlplane/services/cluster
func TestRotateRoot(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	oldBinary, err := Build(ctx, released.Newest(), false)
	if err != nil {
		t.Fatal(err)
	}
	c := threeNodes(ctx, t, 1)
	program := c.Nodes[0].Program
	u := shop.New(t, c.CLI, "../shop/orders")
	reboot := func(n *namespaces.Node) {
		t.Helper()
		if err := errors.Join(n.Shutdown(), n.Boot(ctx), c.Ready(ctx)); err != nil {
			t.Fatal(err)
		}
	}
	oldWorker := c.Nodes[3]
	oldWorker.Program = oldBinary
	reboot(oldWorker)
	var key struct{ Secret string }
	if err := c.CLI.JSON(ctx, &key, "apikey", "create", "--herd", "shop", "--role", "viewer", "--name", "elsewhere"); err != nil {
		t.Fatal(err)
	}
	copyCLI := func(bin namespaces.Program) *operator.CLI {
		t.Helper()
		dir := t.TempDir()
		data, err := os.ReadFile(c.CLI.Config)
		if err != nil {
			t.Fatal(err)
		}
		cli := &operator.CLI{Bin: string(bin), Config: filepath.Join(dir, "operator.json")}
		if err := os.WriteFile(cli.Config, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return cli
	}
	status := func(cli *operator.CLI) error {
		cmd := cli.Cmd(ctx, "cluster", "status")
		cmd.Env = append(cmd.Env, "RUNINK_API_KEY="+key.Secret)
		out, err := cmd.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, out)
		}
		return err
	}
	updatedCLI, staleCLI, oldReleaseCLI := copyCLI(program), copyCLI(program), copyCLI(oldBinary)

	noError(t, oldWorker.Shutdown()) // It must miss the start of the rotation.
	l := u.Load(ctx)
	defer l.Stop()
	t.Log(u.MustExec("cluster", "rotate", "root", "--wait", "3s"))
	if err := errors.Join(status(updatedCLI), status(oldReleaseCLI)); err != nil {
		t.Errorf("a client with the old root CA pinned cannot connect: %v", err)
	}
	if out, err := c.Run(ctx, "cluster", "rotate", "root", "--finish"); err == nil || !strings.Contains(err.Error(), oldWorker.Name) {
		t.Errorf("rotation finished although %s has no new certificate: %v\n%s", oldWorker.Name, err, out)
	}
	noError(t, oldWorker.Boot(ctx), c.Ready(ctx))
	reboot(c.Nodes[1])
	oldWorker.Program = program
	reboot(oldWorker)
	if out := u.MustExec("cluster", "rotate", "authority"); !strings.Contains(out, "is revoked") {
		t.Errorf("rotation did not revoke the old CA:\n%s", out)
	}

	nodesOnOldRoot := func() []string {
		t.Helper()
		var list struct {
			Nodes []struct {
				Name       string
				FormerRoot bool `json:"former_root"`
			}
		}
		if err := json.Unmarshal([]byte(u.MustExec("node", "list", "-o", "json")), &list); err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, n := range list.Nodes {
			if n.FormerRoot {
				names = append(names, n.Name)
			}
		}
		return names
	}
	if got := nodesOnOldRoot(); !slices.Equal(got, []string{"n1", "n2", "n3", "n4"}) {
		t.Errorf("nodes booted with the old root CA = %v, want n1 to n4", got)
	}
	if out, err := c.Run(ctx, "cluster", "rotate", "root", "--finish"); err == nil || !strings.Contains(err.Error(), "n1, n2, n3, n4") {
		t.Errorf("rotation finished although nodes were booted with the old root CA: %v\n%s", err, out)
	}
	data, err := os.ReadFile(c.CLI.Config)
	if err != nil {
		t.Fatal(err)
	}
	var conf struct {
		Contexts map[string]struct{ CA string }
	}
	if err := json.Unmarshal(data, &conf); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		n.Config.CA = conf.Contexts["test"].CA
		reboot(n)
	}
	wait.For(ctx, t, "no node uses the old root CA", func() error {
		if got := nodesOnOldRoot(); len(got) > 0 {
			return fmt.Errorf("%v still use it", got)
		}
		return nil
	})
	t.Log(u.MustExec("cluster", "rotate", "root", "--finish"))
	if err := status(updatedCLI); err != nil {
		t.Errorf("a client that has seen the new root CA cannot connect: %v", err)
	}
	if err := status(staleCLI); err == nil {
		t.Error("client that knows only the old root CA can still connect")
	}
	for _, n := range c.Nodes {
		reboot(n)
	}
	l.Stop()
	t.Logf("%d runs, %d writes", len(l.Runs), len(l.Herds))
	for _, err := range l.Errs {
		t.Errorf("command failed during the rotation: %v", err)
	}
	for _, id := range l.Runs {
		if err := u.CheckOutput(ctx, id); err != nil {
			t.Error(err)
		}
	}
}
