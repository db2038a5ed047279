package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// cli runs one command in this process, as main does, and returns its combined output.
func cli(t *testing.T, stdin string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var out bytes.Buffer
	root := newRootCmd()
	root.SetArgs(args)
	root.SetIn(strings.NewReader(stdin))
	root.SetOut(&out)
	root.SetErr(&out)
	err := root.ExecuteContext(ctx)
	return out.String(), err
}

func mustCLI(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	out, err := cli(t, stdin, args...)
	if err != nil {
		t.Fatalf("runink %s: %v (%s)\n%s", strings.Join(args, " "), err, errs.HintOf(err), out)
	}
	return out
}

// TestOperatorWorkflow runs an operator's commands in their usual order. It sets up a cluster with one control node
// and one worker, and then manages herds, keys, secrets, backups and the audit log.
func TestOperatorWorkflow(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := t.TempDir()
	t.Setenv(clientconfig.EnvConfig, filepath.Join(dir, "config", "config.json"))
	t.Setenv(envContext, "")
	t.Setenv(envAddress, "")
	t.Setenv(clientconfig.EnvAPIKey, "")
	if _, err := cli(t, "", "cluster", "status"); !errors.Is(err, errs.Invalid) || errs.HintOf(err) == "" {
		t.Fatalf("status without a cluster: error = %v, want Invalid with a hint", err)
	}
	out := mustCLI(t, "", "cluster", "init", "demo")
	if _, err := cli(t, "", "cluster", "init", "demo"); !errors.Is(err, errs.Exists) {
		t.Errorf("second init: error = %v, want Exists", err)
	}
	line := regexp.MustCompile(`runink\.cluster=.*`).FindString(out)
	cfg, err := nodecfg.Parse(line)
	if err != nil {
		t.Fatalf("cannot parse the printed command line %q: %v", line, err)
	}

	c := inprocess.New(t)
	n := c.NewNode("n1", nil, "")
	n.Config = cfg
	c.StartNode(n)
	addr := n.Addr
	fp, err := n.Fingerprint()
	if err != nil {
		t.Fatal(err)
	}
	boot := []string{"cluster", "bootstrap", "--node", "n1", "--address", addr, "--fingerprint"}
	if _, err := cli(t, "", append(boot, cfg.CA)...); !errors.Is(err, errs.Unauthenticated) {
		t.Errorf("bootstrap with a wrong fingerprint: error = %v, want Unauthenticated", err)
	}
	if out := mustCLI(t, "", append(boot, fp)...); !strings.Contains(out, "rkek_") {
		t.Errorf("no recovery key in\n%s", out)
	}
	if _, err := cli(t, "", append(boot, fp)...); !errors.Is(err, errs.Conflict) {
		t.Errorf("second bootstrap: error = %v, want Conflict", err)
	}
	if out := mustCLI(t, "", "cluster", "status"); !strings.Contains(out, "n1") {
		t.Errorf("cluster status does not mention n1:\n%s", out)
	}
	mustCLI(t, "", "herd", "put", "analytics", "--cpu", "2.5", "--memory", "1Gi")
	if out := mustCLI(t, "", "herd", "get", "analytics", "-o", "json"); !strings.Contains(out, `"milli_cpu": "2500"`) {
		t.Errorf("herd get does not show 2500 milli-CPUs:\n%s", out)
	}
	mustCLI(t, "hunter2", "secret", "put", "--herd", "analytics", "db/pw")
	if out := mustCLI(t, "", "secret", "list", "--herd", "analytics", "-o", "yaml"); !strings.Contains(out, "db/pw") || strings.Contains(out, "hunter2") {
		t.Errorf("secret list printed\n%s\nwant the path db/pw without its value", out)
	}

	// The install command prints the target disk along with the other kernel arguments that the machine needs.
	w, err := nodecfg.Parse(strings.TrimSpace(mustCLI(t, "", "install", "w9", "--disk", "/dev/sda", "--wipe", "state:0b5b6e0f-6a4c-4c5f-9d0e-000000000001", "-q")))
	if err != nil || w.Node != "w9" || w.Token == "" || w.Install != "path:/dev/sda" || w.Wipe != "state:0b5b6e0f-6a4c-4c5f-9d0e-000000000001" {
		t.Errorf("install: configuration = %+v, %v; want node w9 with a token, an install disk and a wipe value", w, err)
	}
	w, err = nodecfg.Parse(strings.TrimSpace(mustCLI(t, "", "install", "n2", "--disk", "/dev/sda", "--role", "control+worker", "-q")))
	if err != nil || w.Role != nodecfg.RoleControlWorker || w.Operator != cfg.Operator || w.Install != "path:/dev/sda" {
		t.Errorf("install of a control node: configuration = %+v, %v; want its role, the operator and an install disk", w, err)
	}
	if out := mustCLI(t, "", "install", "w9", "--disk", "wwn:naa.5000c500a1b2c3d4"); !strings.Contains(out, " runink.install=wwn:naa.5000c500a1b2c3d4\n") {
		t.Errorf("install does not print the disk's WWN:\n%s", out)
	}

	// A worker joins with the command that `token create` printed.
	printed := regexp.MustCompile(`\n  RUNINK_TOKEN=(\S+) runink (join .*)\n`).FindStringSubmatch(mustCLI(t, "", "token", "create", "--node", "w1"))
	if printed == nil {
		t.Fatal("token create printed no join command")
	}
	t.Setenv("RUNINK_TOKEN", printed[1])
	join := append(strings.Fields(printed[2]), "--units=false",
		"--state-dir", filepath.Join(dir, "w1"), "--status-dir", filepath.Join(dir, "status"), "--net", filepath.Join(dir, "none"), "--advertise", "127.0.0.1")
	mustCLI(t, "", join...)
	if out := mustCLI(t, "", join...); !strings.Contains(out, "is a member") {
		t.Errorf("second join printed\n%s\nwant it to report the membership", out)
	}
	join[len(join)-7] = filepath.Join(dir, "thief") // reuse the token with a different state directory
	if _, err := cli(t, "", join...); clibase.ExitCode(err) != clibase.ExitDenied {
		t.Errorf("join with a used token: error = %v, want exit status %d", err, clibase.ExitDenied)
	}
	if st, err := nodecfg.ReadStatus(filepath.Join(dir, "status"), "join"); err != nil || st.State != nodecfg.StateFailed || st.Hint == "" {
		t.Errorf("console status of the rejected machine = %+v, %v; want a failure with a hint", st, err)
	}
	mustCLI(t, "", "node", "label", "w1", "zone=east")
	if out := mustCLI(t, "", "node", "list"); !strings.Contains(out, "w1") || !strings.Contains(out, "zone=east") {
		t.Errorf("node list does not show w1 with its label:\n%s", out)
	}
	// Creating a token for the name of an existing node prints a warning.
	for _, args := range [][]string{{"token", "create", "--node", "w1"}, {"install", "w1", "--disk", "/dev/sda", "-q"}} {
		if out := mustCLI(t, "", args...); !strings.Contains(out, "node w1 already exists") {
			t.Errorf("%q printed\n%s\nwant a warning that node w1 already exists", args, out)
		}
	}
	// If the token request is rejected, the command returns an error and omits that warning.
	for _, args := range [][]string{{"token", "create", "--node", "n1", "--role", "worker"}, {"install", "n1", "--disk", "/dev/sda"}} {
		if out, err := cli(t, "", args...); err == nil || strings.Contains(out, "already exists and is") {
			t.Errorf("%q: error = %v, want an error and no replacement warning\n%s", args, err, out)
		}
	}
	mustCLI(t, "", "node", "remove", "w1")
	if out := mustCLI(t, "", "token", "create", "--node", "w1"); strings.Contains(out, "already exists and is") {
		t.Errorf("token create still warns about the removed node:\n%s", out)
	}

	snap := filepath.Join(dir, "backup")
	if out := mustCLI(t, "", "cluster", "snapshot", snap, "-o", "json"); !strings.Contains(out, `"path": "`+snap+`"`) {
		t.Errorf("snapshot does not print the backup's path:\n%s", out)
	}
	if _, err := cli(t, "", "cluster", "restore", snap); clibase.ExitCode(err) != clibase.ExitUsage {
		t.Errorf("restore without --yes: error = %v, want a usage error", err)
	}
	mustCLI(t, "", "cluster", "restore", snap, "--yes")
	if data, err := os.ReadFile(snap); err != nil || bytes.Contains(data, []byte("hunter2")) {
		t.Errorf("the backup contains an unencrypted secret or is unreadable: %v", err)
	}
	var rotated struct {
		Recovery string `json:"recovery_key"`
		Key      string `json:"sealing_key"`
	}
	if err := json.NewDecoder(strings.NewReader(mustCLI(t, "", "cluster", "rotate", "secrets", "-o", "json"))).Decode(&rotated); err != nil || !strings.HasPrefix(rotated.Recovery, "rkek_") {
		t.Errorf("rotate secrets = %+v, %v; want a recovery key", rotated, err)
	}
	if out := mustCLI(t, "", "cluster", "status"); !strings.Contains(out, "sealed with key "+rotated.Key) {
		t.Errorf("status does not show the new key after the rotation:\n%s", out)
	}
	// The first request received its response, so this is a new request. It conflicts with the unfinished rotation.
	if _, err := cli(t, "", "cluster", "rotate", "secrets"); !errors.Is(err, errs.Conflict) {
		t.Errorf("second rotation: error = %v, want Conflict", err)
	}
	audit := mustCLI(t, "", "audit", "--limit", "1000")
	for _, want := range []string{"identity.found", "identity.join", "denied", "secrets.put", "identity.node_remove", "identity.restored", "operator:"} {
		if !strings.Contains(audit, want) {
			t.Errorf("the audit log is missing %s:\n%s", want, audit)
		}
	}

	// Use a viewer's API key in a separate context.
	secret := regexp.MustCompile(`rk_[a-z0-9_]+`).FindString(mustCLI(t, "", "apikey", "create", "--herd", "analytics"))
	mustCLI(t, secret+"\n", "context", "add", "viewer", "--address", addr, "--ca", cfg.CA, "--api-key-stdin")
	mustCLI(t, "", "herd", "list")
	if _, err := cli(t, "", "herd", "put", "mine"); clibase.ExitCode(err) != clibase.ExitDenied {
		t.Errorf("herd put as a viewer: error = %v, want exit status %d", err, clibase.ExitDenied)
	}
	mustCLI(t, "", "context", "use", "demo")
	mustCLI(t, "", "herd", "list", "--context", "demo")
}

func TestParseSize(t *testing.T) {
	for in, want := range map[string]int64{"": 0, "512": 512, "1Ki": 1 << 10, "8Gi": 8 << 30, "2Ti": 2 << 40} {
		if got, err := parseSize("--memory", in); err != nil || got != want {
			t.Errorf("parseSize(%q) = %d, %v; want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"Gi", "-1", "1GB", "1.5Gi", "99999999999999999999", "9999999999Ti"} {
		if _, err := parseSize("--memory", in); !errors.Is(err, errs.Invalid) {
			t.Errorf("parseSize(%q) error = %v, want Invalid", in, err)
		}
	}
}
