//go:build cluster

package processes

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/e2e/shop"
	"github.com/runink/runink/tools/operator"
)

// All control nodes are lost, including their disks. The cluster is bootstrapped again on empty machines, from a
// backup and the recovery key. Herds, secrets, API keys and runs are restored, and a worker rejoins automatically.
//
//test:covers controlplane/apiserver controlplane/barn controlplane/artifacts controlplane/identity controlplane/secrets
//test:covers controlplane/replica controlplane/services/cluster
//test:covers cmd/runink
func TestRecoverClusterFromBackup(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c := threeNodes(ctx, t, 1)
	u := shop.New(t, c.CLI, "../shop/orders")
	earlierRun, err := u.Run(ctx)
	if err != nil {
		t.Fatal(err)
	}
	key := func(name string) (id, secret string) {
		var k struct {
			Key    struct{ ID string }
			Secret string
		}
		if err := u.CLI.JSON(ctx, &k, "apikey", "create", "--herd", "shop", "--role", "viewer", "--name", name); err != nil {
			t.Fatal(err)
		}
		return k.Key.ID, k.Secret
	}
	keptID, keptSecret := key("kept")
	excludedID, excludedSecret := key("left-out")

	// Add two operators. One is revoked before the backup, and the other after it.
	add := func(name string) *operator.CLI {
		file := filepath.Join(t.TempDir(), name)
		u.MustExec("operator", "add", name, "--out", file)
		cli := &operator.CLI{Bin: u.CLI.Bin, Config: filepath.Join(t.TempDir(), "config.json")}
		if _, err := cli.Run(ctx, "operator", "accept", file); err != nil {
			t.Fatal(err)
		}
		return cli
	}
	bob, eve := add("bob"), add("eve")
	checkRejected := func(cli *operator.CLI, wantRejected bool) {
		t.Helper()
		if out, err := cli.Run(ctx, "operator", "list"); (err != nil) != wantRejected {
			t.Errorf("operator list: want rejected=%v, got error %v\n%s", wantRejected, err, out)
		}
	}
	checkRejected(eve, false)
	u.MustExec("operator", "revoke", "eve")
	checkRejected(eve, true)
	u.MustExec("operator", "renew")

	backup := filepath.Join(u.Dir, "test.barn")
	u.MustExec("cluster", "snapshot", backup)
	fullBackup := filepath.Join(t.TempDir(), "full.barn") // this backup includes the artifacts
	u.MustExec("cluster", "snapshot", fullBackup, "--with-artifacts")
	var contents struct {
		Nodes     []struct{ Name string }
		Operators []string
		Runs      int
	}
	if err := json.Unmarshal([]byte(u.MustExec("cluster", "snapshot", "inspect", backup, "-o", "json")), &contents); err != nil {
		t.Fatal(err)
	}
	if len(contents.Nodes) != 4 || contents.Runs != 1 {
		t.Errorf("backup contents = %+v, want 4 nodes and 1 run", contents)
	}

	// After this rotation the worker rejects the CA in the backup, and the operator has a new root CA.
	u.MustExec("cluster", "rotate", "root")

	control := c.Nodes[:3]
	for _, n := range control {
		if err := n.PowerOff(); err != nil {
			t.Fatal(err)
		}
		if err := n.NewDisk(); err != nil {
			t.Fatal(err)
		}
	}
	recovery := filepath.Join(u.Dir, "recovery")
	if err := os.WriteFile(recovery, []byte(c.RecoveryKey+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	// An operator who is revoked in the backup, or excluded from it, would be locked out of the recovered cluster.
	ownNames := slices.DeleteFunc(contents.Operators, func(name string) bool { return name == "bob" })
	if len(ownNames) != 1 {
		t.Fatalf("operators in the backup = %v, want exactly one besides bob", contents.Operators)
	}
	if out, err := u.CLI.Run(ctx, "cluster", "bootstrap", "--node", control[0].Name, "--address", control[0].Address.String(), "--fingerprint", "sha256:"+strings.Repeat("0", 64),
		"--from", backup, "--recovery-key", "@"+recovery, "--without-operator", ownNames[0]); err == nil || !strings.Contains(err.Error()+out, "locked out") {
		t.Errorf("bootstrap by an excluded operator was not rejected as a lockout: %v\n%s", err, out)
	}
	out, err := c.Bootstrap(ctx, control[0], "--from", backup, "--recovery-key", "@"+recovery, "--without-key", excludedID)
	if err != nil {
		t.Fatal(err)
	}
	t.Log(out)
	if !strings.Contains(out, "n4") || strings.Contains(out, excludedID) || !strings.Contains(out, "are lost") || !strings.Contains(out, earlierRun) {
		t.Errorf("bootstrap does not report what was restored and what was lost:\n%s", out)
	}
	for _, n := range control[1:] {
		if err := c.Join(ctx, n); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Ready(ctx); err != nil { // includes the worker
		t.Fatal(err)
	}
	if out := u.MustExec("ps", earlierRun); !strings.Contains(out, "succeeded") {
		t.Errorf("run from before the backup is not shown as succeeded:\n%s", out)
	}
	if id, err := u.Run(ctx); err != nil { // uses the restored secret
		t.Error(err)
	} else if err := u.CheckOutput(ctx, id); err != nil {
		t.Error(err)
	}
	for secret, wantAccepted := range map[string]bool{keptSecret: true, excludedSecret: false} {
		cmd := u.CLI.Cmd(ctx, "ps", earlierRun)
		cmd.Env = append(cmd.Env, "RUNINK_API_KEY="+secret)
		if out, err := cmd.CombinedOutput(); (err == nil) != wantAccepted {
			t.Errorf("API key: want accepted=%v, got error %v\n%s", wantAccepted, err, out)
		}
	}

	checkRejected(bob, false)
	checkRejected(eve, true)
	u.MustExec("operator", "revoke", "bob")

	// Restoring into a running cluster brings back data, in this case the outputs, but not revoked credentials.
	u.MustExec("apikey", "revoke", keptID)
	t.Log(u.MustExec("cluster", "restore", fullBackup, "--yes"))
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	if err := u.CheckOutput(ctx, earlierRun); err != nil {
		t.Error(err)
	}
	checkRejected(bob, true)
	cmd := u.CLI.Cmd(ctx, "ps", earlierRun)
	cmd.Env = append(cmd.Env, "RUNINK_API_KEY="+keptSecret)
	if out, err := cmd.CombinedOutput(); err == nil {
		t.Errorf("API key that was revoked after the backup is accepted again:\n%s", out)
	}
	if id, err := u.Run(ctx); err != nil {
		t.Error(err)
	} else if err := u.CheckOutput(ctx, id); err != nil {
		t.Error(err)
	}
}
