//go:build cluster

package processes

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/e2e/shop"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

// A cluster on the latest release is populated with runs, tables, schedules and jobs, and all of them must
// survive an upgrade of its nodes. Bundles built by earlier releases must still run.
//
//test:covers controlplane agent internal/plan internal/slurm/job pipeline/bundle pipeline/runtime tools/released
func TestReleasedStateSurvivesUpgrade(t *testing.T) {
	ctx := t.Context()
	current, err := Build(ctx, "", false)
	if err != nil {
		t.Fatal(err)
	}
	s := newJobSiteAt(ctx, t, released.Newest())
	dir := t.TempDir()
	u := shop.NewWithoutBundle(t, s.c.CLI, "../shop/orders")
	u.Bundle = filepath.Join(dir, released.Bundle)
	copyFile(t, "testdata/stock.dsl", filepath.Join(u.Dir, "stock.dsl"))
	u.MustExec("build", filepath.Join(u.Dir, "stock.dsl"), "--out", u.Bundle)
	run := func() string {
		t.Helper()
		id, err := u.Run(ctx)
		if err == nil {
			err = u.CheckOutput(ctx, id)
		}
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	runs := []string{run(), run()}
	u.MustExec("apikey", "create", "--herd", "shop", "--role", "viewer", "--name", "old")
	storeTables(t, u, dir)
	sh := s.shell(t)
	const history = `sacct -nP -S 2000-01-01 --name good,bad,held -o jobname,state,exitcode`
	const ended = `good\|COMPLETED\|0:0\nbatch\|COMPLETED\|0:0\ntrue\|COMPLETED\|0:0\nbad\|FAILED\|3:0\nbatch\|FAILED\|3:0\n`
	sh(`sbatch -QW -J good --wrap 'srun true'; sbatch -QW -J bad --wrap 'exit 3'; sbatch --parsable -J held --hold --wrap true >id; `+history, ended+`held\|PENDING\|0:0`)
	// 500 jobs are enough to fill an accounting block. A few seconds later, the leader packs the block and deletes
	// the jobs' runs.
	sh(`sbatch -QW -J many -o /dev/null --array 1-500 --wrap true`, "")
	wait.For(ctx, t, "the accounting is packed", func() error {
		if n := strings.Count(u.MustExec("ps", "--all"), "many"); n > 5 {
			return fmt.Errorf("%d runs are left", n)
		}
		return nil
	})
	if archive := os.Getenv(released.EnvArchive); archive != "" {
		s.writeArchive(t, dir, archive)
	}

	upgrade := func(nodes ...*namespaces.Node) {
		t.Helper()
		for _, n := range nodes {
			n.Program = current
			noError(t, n.Shutdown(), n.Boot(ctx), s.c.Ready(ctx))
		}
	}
	// A job runs on the last node while the others are upgraded.
	sh(`sbatch -Q -J long -p all -w n4 --wrap 'echo >>starts; until [ -e finish ]; do sleep 0.1; done'; await 'ls starts'`, "")
	upgrade(s.c.Nodes[:3]...)
	sh(`touch finish; await "sacct -nX -S 2000-01-01 --name long | grep COMPLETED"; wc -l <starts`, "1")
	upgrade(s.c.Nodes[3])
	u.CLI.Bin = string(current)
	for _, id := range runs {
		if err := u.CheckOutput(ctx, id); err != nil {
			t.Error(err)
		}
	}
	checkStoredTables(t, u)
	// The Slurm commands are still those of the older release.
	sh(`scontrol release $(cat id); await "sacct -nX -j $(cat id) | grep COMPLETED"; `+history, ended+`held\|COMPLETED\|0:0\nbatch\|COMPLETED\|0:0`)
	if out := u.MustExec("accounting", "--since", "2000-01-01"); strings.Count(out, `"ada"`) != 504 {
		t.Errorf("the accounting does not have 504 jobs:\n%.2000s", out)
	}
	if os.Getenv(released.EnvArchive) != "" {
		return // this test binary was built before the new archive existed
	}
	for _, commit := range released.SinceJobs() {
		u.Bundle = filepath.Join(released.Unpack(t, commit, released.Bundle), released.Bundle)
		run()
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	data, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(to, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func readClientConfig(t *testing.T, file string) (config clientconfig.Config) {
	t.Helper()
	data, err := os.ReadFile(file)
	noError(t, err, json.Unmarshal(data, &config))
	return config
}

// copyWithTimeScale copies a client configuration, and multiplies its timeouts.
func copyWithTimeScale(t *testing.T, from, to string, scale retry.Scale) {
	t.Helper()
	config := readClientConfig(t, from)
	for _, c := range config.Contexts {
		c.TimeScale = scale
	}
	config.Path = to
	noError(t, config.Save())
}

// writeArchive adds the control node's state to dir, which already contains the bundles, and packs dir into archive.
func (s *jobSite) writeArchive(t *testing.T, dir, archive string) {
	t.Helper()
	full := filepath.Join(t.TempDir(), "full.barn")
	s.mustRun("cluster", "snapshot", filepath.Join(dir, released.Snapshot))
	s.mustRun("cluster", "snapshot", full, "--with-artifacts")
	n := s.c.Nodes[0]
	if err := errors.Join(n.Shutdown(), n.CopyState(dir, released.Barn, released.KEK)); err != nil {
		t.Fatal(err)
	}
	s.writeDisk(t, full, dir)
	if err := errors.Join(n.Boot(t.Context()), s.c.Ready(t.Context())); err != nil {
		t.Fatal(err)
	}
	if err := released.Pack(t.Context(), archive, dir, released.Barn, released.KEK, released.Snapshot, released.Bundle, released.Cmdline, released.Disk, released.Bundles); err != nil {
		t.Fatal(err)
	}
}

// writeDisk bootstraps the cluster from a backup on a VM that boots the release's image, so that the release itself
// formats the state disk.
func (s *jobSite) writeDisk(t *testing.T, backup, dir string) {
	t.Helper()
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	h := testcluster.Start(t, vm.New, vm.Config{Dir: t.TempDir(), Image: os.Getenv(released.EnvImage), Nodes: 1})
	first, machine := s.c.Nodes[0].Config, h.Machine("n1")
	line := "runink.cluster=test runink.node=n1 runink.role=control+worker runink.timescale=3 runink.ca=" + first.CA + " runink.operator=" + first.Operator
	must(h.SetCommandLine("n1", line))
	must(os.WriteFile(filepath.Join(dir, released.Cmdline), []byte(line), 0o600))
	must(machine.Configure(func(m *qemu.MachineConfig) {
		m.Disks[0].Path, m.Disks[0].Bytes = filepath.Join(dir, released.Disk), 256<<20
	}))
	mark, err := machine.PowerOn(ctx)
	must(err)
	fingerprint, err := h.AwaitFingerprint(ctx, "n1", mark)
	must(err)
	cli := *s.c.CLI
	cli.Config += ".machine"                             // Bootstrapping rewrites the addresses in the config file, so use a copy in the same directory as the keys.
	copyWithTimeScale(t, s.c.CLI.Config, cli.Config, 10) // The machine is emulated.
	_, err = cli.Run(ctx, "cluster", "bootstrap", "--node", "n1", "--address", h.API("n1"), "--fingerprint", fingerprint, "--from", backup, "--recovery-key", s.c.RecoveryKey)
	must(err)
	must(h.AwaitReady(ctx, "n1", mark))
	must(errors.Join(machine.PowerButton(ctx), machine.Wait(ctx)))
}
