package apiserver

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/services"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testenv"
)

func openState(t *testing.T, dir, id string) *barn.Barn {
	t.Helper()
	reg := commands(services.All(nil))
	_, trans := raft.NewInmemTransport(raft.ServerAddress(id))
	b, err := barn.Open(t.Context(), barn.Config{ID: id, Dir: filepath.Join(dir, "barn"), Registry: reg, Transport: barn.Transport{Custom: trans}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The state that each earlier release stored, including its tables, log and snapshot, must open intact with the key
// of the cluster that wrote it.
func TestStatesOfReleases(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for _, commit := range released.Commits {
		t.Run(commit, func(t *testing.T) {
			dir := released.Unpack(t, commit, released.Barn, released.KEK, released.Snapshot)
			checkStateDir(t, commit, dir)
			data, err := os.ReadFile(filepath.Join(dir, released.Snapshot))
			if err != nil {
				t.Fatal(err)
			}
			v, err := barn.ReadBackup(bytes.NewReader(data))
			if err != nil {
				t.Fatal(err)
			}
			checkReleaseState(t, commit, v)
		})
	}
	for _, commit := range released.SinceJobs() {
		t.Run(commit+" disk", func(t *testing.T) {
			dir := released.Unpack(t, commit, released.Disk)
			dump := exec.CommandContext(t.Context(), "/usr/sbin/debugfs", "-R", "rdump barn kek "+dir, filepath.Join(dir, released.Disk))
			if out, err := dump.CombinedOutput(); err != nil {
				t.Fatalf("%v (make setup installs e2fsprogs)\n%s", err, out)
			}
			checkStateDir(t, commit, dir)
		})
	}
}

// checkStateDir starts Barn on a control node's state directory and checks its content.
func checkStateDir(t *testing.T, commit, dir string) {
	t.Helper()
	b := openState(t, dir, "nobody")
	members := b.Members()
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if len(members) != 1 {
		t.Fatalf("members = %v, want one", members)
	}
	b = openState(t, dir, members[0].ID)
	defer b.Close()
	if _, err := b.WaitLeadership(t.Context()); err != nil {
		t.Fatal(err)
	}
	ring, err := seal.LoadRing(filepath.Join(dir, released.KEK))
	if err != nil {
		t.Fatal(err)
	}
	v, err := b.View(t.Context(), barn.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	checkReleaseState(t, commit, v)
	got, err := secrets.New(b, &replica.Keyring{Ring: ring}).Open(t.Context(), secrets.Read{Node: "n1", Herd: "shop", Paths: []string{"warehouse/password"}})
	if err != nil || string(got["warehouse/password"]) != "open sesame" {
		t.Errorf("unexpected secret %q, %v", got, err)
	}
}

// checkReleaseState checks that the state contains everything that TestReleasedStateSurvivesUpgrade created.
func checkReleaseState(t *testing.T, commit string, v barn.View) {
	t.Helper()
	if c, ok, err := identity.ReadCluster(v); err != nil || !ok || c.Name != "test" {
		t.Errorf("cluster name = %+v, %v; want test", c.Name, err)
	}
	if keep, err := retention.Read(v); err != nil || (keep.RunSeconds == retention.Forever) != (commit == released.Commits[0]) {
		t.Errorf("only the first release kept runs forever, but the retention is %+v, %v", keep, err)
	}
	if h, ok, err := identity.ReadHerd(v, "shop"); err != nil || !ok {
		t.Errorf("herd shop = %+v, %v; want it to exist", h, err)
	}
	if keys, err := identity.Keys(v); err != nil || len(keys) != 1 || keys[0].Name != "old" {
		t.Errorf("API keys = %+v, %v; want one key named old", keys, err)
	}
	runs := 2
	if slices.Contains(released.SinceJobs(), commit) {
		runs += 2 // the runs of finished jobs that did not fit in the accounting block
	}
	if slices.Contains(released.SinceTables(), commit) {
		runs += 4 // in each language, one run has written a table, and a schedule has followed it
	}
	if all, live := model.CountRuns(v); all != runs || live != 0 {
		t.Errorf("unexpected run count: %d runs, of which %d are unfinished", all, live)
	}
	data, err := governance.Datasets(v, governance.DatasetQuery{Visible: func(string) bool { return true }})
	if err != nil || len(data) == 0 {
		t.Errorf("datasets = %+v, %v; want at least one", data, err)
	}
	audits := 0
	v.Range("/audit/", func(_ string, val barn.Value) bool {
		if _, err := barn.ParseAudit(val.Data); err != nil {
			t.Error(err)
		}
		audits++
		return true
	})
	if audits < 10 {
		t.Errorf("the state has %d audit records, want at least 10", audits)
	}
}
