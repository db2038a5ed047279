//go:build cluster

package processes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/tools/e2e/shop"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// repairer is the operator of three control nodes.
type repairer struct {
	*warehouseUser
	ctx  context.Context
	shop *shop.User
}

func newRepairer(t *testing.T, workers int) *repairer {
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	t.Cleanup(cancel)
	c := threeNodes(ctx, t, workers)
	return &repairer{&warehouseUser{t: t, dir: t.TempDir(), c: c}, ctx, shop.New(t, c.CLI, "../shop/orders")}
}

func (r *repairer) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// follow runs the commands in a section of the runbook, with pairs of placeholders and their values.
func (r *repairer) follow(heading string, placeholders ...string) {
	lines, err := operator.RunbookCommands("../../../docs/operate/repair.md", heading)
	r.must(err)
	for _, line := range lines {
		r.mustRun(strings.Fields(strings.NewReplacer(placeholders...).Replace(line))...)
	}
}

// awaitDoctor waits until doctor fails with matching output or, without a pattern, succeeds.
func (r *repairer) awaitDoctor(pattern string) {
	r.t.Helper()
	wait.For(r.ctx, r.t, "doctor", func() error {
		r.restartExited()
		out, err := r.c.CLI.Cmd(r.ctx, "doctor", "--for", "cluster").CombinedOutput()
		if (err == nil) != (pattern == "") || !regexp.MustCompile(pattern).Match(out) {
			return errors.Join(err, fmt.Errorf("it printed\n%s", out))
		}
		return nil
	})
}

// restartExited stands in for PID 1. An agent cannot start before the server has released its reserve on a full disk.
func (r *repairer) restartExited() {
	for _, n := range r.c.Nodes {
		if !n.Running(namespaces.Agent) {
			r.must(n.Start(namespaces.Agent))
		}
	}
}

func (r *repairer) checkWorks() {
	r.t.Helper()
	r.awaitDoctor("")
	id, err := r.shop.Run(r.ctx)
	r.must(err)
	r.must(r.shop.CheckOutput(r.ctx, id))
}

//test:covers controlplane/artifacts controlplane/barn controlplane/services/cluster docs/operate/repair.md
func TestFullDiskRunbook(t *testing.T) {
	r := newRepairer(t, 0)
	r.write("large.csv", "n,text\n"+strings.Repeat("1,"+strings.Repeat("x", 1021)+"\n", 300<<10))
	r.mustRun("herd", "put", "sales")
	idFile := filepath.Join(r.dir, "id")
	pipeline := r.write("large.dsl", "@source(\"file://large.csv\")\n\n@step(\"limit\", n=1)\n\n@sink(\"file://out.jsonl\")\n\n@dlq(\"file://bad.jsonl\")\n")
	r.mustRun("run", pipeline, "--herd", "sales", "--wait", "--id-file", idFile)
	large, err := os.ReadFile(idFile)
	r.must(err)
	wait.For(r.ctx, t, "all copies", func() error {
		if out := r.mustRun("cluster", "store"); strings.Contains(out, "not yet") {
			return errors.New(out)
		}
		return nil
	})
	for _, n := range r.c.Nodes {
		r.must(n.PowerOff())
		r.must(n.FillDisk(0))
		r.must(n.Boot(r.ctx))
	}
	r.awaitDoctor(`(?s)disk of n1.*disk of n2.*disk of n3`)
	for _, n := range r.c.Nodes {
		r.must(n.FillDisk(0)) // takes the reserve too
	}
	if _, err := r.shop.Run(r.ctx); err == nil {
		t.Fatal("full disks have accepted a run")
	}
	r.follow("Full disks", "RUN", string(large))
	r.checkWorks()
}

//test:covers controlplane/apiserver controlplane/replica docs/operate/repair.md
func TestRenumberingRunbook(t *testing.T) {
	r := newRepairer(t, 1)
	for i, n := range r.c.Nodes {
		r.must(n.Shutdown())
		r.must(n.Renumber(r.ctx, netip.AddrFrom4([4]byte{10, 77, 0, byte(101 + i)})))
	}
	address := []string{netip.AddrPortFrom(r.c.Nodes[1].Address, nodecfg.PortAPI).String()}
	t.Setenv(clientconfig.EnvConfig, r.c.CLI.Config)
	contexts, err := clientconfig.Load()
	r.must(err)
	contexts.Contexts["test"].Addresses = address
	contexts.Contexts["test"].Nodes = nil // as without --reach
	r.must(contexts.Save())
	for _, n := range r.c.Nodes {
		n.Config.Join = address
		r.must(n.Boot(r.ctx))
	}
	r.must(r.c.Ready(r.ctx))
	r.follow("New addresses")
	r.checkWorks()
}

// A user's ID changes in all files of one control node after another.
//
//test:covers controlplane/barn controlplane/services/cluster
func TestDamagedControlNodesAreRebuilt(t *testing.T) {
	r := newRepairer(t, 0)
	r.mustRun("herd", "put", "lab")
	r.mustRun("user", "put", "ada", "--uid", "20017", "--gid", "100", "--herds", "lab")
	for _, n := range r.c.Nodes {
		r.mustRun("cluster", "transfer-leadership", n.Name)
		r.must(n.Shutdown())
		r.must(n.EditFiles("barn", func(content []byte) []byte { return bytes.ReplaceAll(content, []byte("20017"), []byte("20037")) }))
		r.must(n.Boot(r.ctx))
		r.checkWorks()
		r.mustRun("cluster", "transfer-leadership", n.Name)
		if out := r.mustRun("user", "list"); !strings.Contains(out, "20017") {
			t.Fatalf("%s serves\n%s", n.Name, out)
		}
	}
}
