package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/freeport"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/wait"
)

// Some tests, such as those in badinput_test.go, run the CLI as a separate process. When the variable asBinary is
// set, the test binary calls main, so it runs the same code as the released binary.
const (
	asBinary = "RUNINK_TEST_AS_BINARY"
	onTmpfs  = "RUNINK_TEST_TMPFS" // DIR=SIZE of a tmpfs to mount before main, in the process's own mount namespace
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == keyedConnectorBinary {
		connector.Main(keyedConnector{})
		return
	}
	if os.Getenv(asBinary) == "" {
		os.Exit(m.Run())
	}
	if dir, size, ok := strings.Cut(os.Getenv(onTmpfs), "="); ok {
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
			fmt.Fprintln(os.Stderr, "mount tmpfs:", err)
			os.Exit(1)
		}
	}
	main()
	os.Exit(0)
}

// realCluster is a control node and its operator's environment. Commands run as separate processes.
type realCluster struct {
	t     *testing.T
	addr  string
	state string // the node's state directory
	home  string // the operator's configuration directory
	work  string // working directory of commands
	tmp   string // $TMPDIR of commands
}

// statePath returns the path of a file in the node's state directory.
func (c *realCluster) statePath(name string) string { return filepath.Join(c.state, name) }

// newOperator returns an operator's environment that has no control node yet.
func newOperator(t *testing.T) *realCluster {
	c := &realCluster{t: t, home: t.TempDir(), work: t.TempDir(), tmp: t.TempDir()}
	t.Setenv(clientconfig.EnvConfig, filepath.Join(c.home, "config.json"))
	return c
}

// startRealCluster bootstraps a cluster with one control node, which runs in this process.
func startRealCluster(t *testing.T) *realCluster {
	t.Helper()
	c := newOperator(t)
	n := bootstrapWith(t, func(_ context.Context, args ...string) (string, error) { return c.mustRun(args...), nil })
	c.addr, c.state = n.Addr, n.Dir
	return c
}

// startOnTmpfs is like startRealCluster, but keeps the node's state on a tmpfs of size diskSize, which a test can
// fill. The mount needs its own namespace, so the node runs as a separate process.
func startOnTmpfs(t *testing.T, diskSize string) *realCluster {
	t.Helper()
	c, state, status := newOperator(t), t.TempDir(), t.TempDir()
	var err error
	if c.addr, err = freeport.Loopback(); err != nil {
		t.Fatal(err)
	}
	c.mustRun("cluster", "init", "test", "--reach", "n1="+c.addr)
	cfg, err := clientconfig.Load()
	if err != nil {
		t.Fatal(err)
	}
	cc := cfg.Contexts["test"]

	server := exec.Command("/proc/self/exe", "server", "--cluster", "test", "--node", "n1", "--role", "control+worker",
		"--ca", cc.CA, "--operator", cc.Operator, "--state-dir", state, "--status-dir", status, "--net", filepath.Join(status, "none"),
		"--advertise", "127.0.0.1", "--listen", c.addr, "--raft-listen", "127.0.0.1:0")
	server.Env = append(os.Environ(), asBinary+"=1", onTmpfs+"="+state+"="+diskSize)
	var output bytes.Buffer
	server.Stdout, server.Stderr = &output, &output
	server.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS, // the mounts disappear when the server exits, and need no root privileges
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}},
		Pdeathsig:   syscall.SIGKILL,
	}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	c.state = filepath.Join(fmt.Sprintf("/proc/%d/root", server.Process.Pid), state) // as seen from outside the namespace
	t.Cleanup(func() {
		if err := server.Process.Signal(os.Interrupt); err != nil {
			t.Errorf("the server has already exited: %v", err)
		}
		if err := server.Wait(); err != nil {
			t.Errorf("the server exited with %v", err)
		}
		if t.Failed() {
			t.Logf("server output:\n%s", &output)
		}
	})
	var fingerprint string
	eventually(t, "the server's fingerprint", func() error {
		st, err := nodecfg.ReadStatus(status, "server")
		if fingerprint = st.Detail[nodecfg.DetailFingerprint]; err == nil && fingerprint == "" {
			return fmt.Errorf("the status is %+v", st)
		}
		return err
	})
	c.mustRun("cluster", "bootstrap", "--node", "n1", "--address", c.addr, "--fingerprint", fingerprint)
	return c
}

// eventually waits up to a minute for check to return nil.
func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	wait.For(ctx, t, what, check)
}

// waitUnplaced waits until the scheduler has recorded that no node can take a run.
func (c *realCluster) waitUnplaced(t *testing.T, run string) {
	t.Helper()
	eventually(t, "a scheduling decision", func() error {
		if out := c.mustRun("explain", run); !strings.Contains(out, "no node") {
			return fmt.Errorf("runink explain printed:\n%s", out)
		}
		return nil
	})
}

// command returns a command that runs the CLI in the operator's environment.
func (c *realCluster) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.t.Context(), "/proc/self/exe", args...)
	cmd.Dir = c.work
	cmd.Env = append(os.Environ(), asBinary+"=1", clientconfig.EnvConfig+"="+filepath.Join(c.home, "config.json"), "TMPDIR="+c.tmp)
	return cmd
}

// run runs the CLI as a separate process, and returns its output and exit status.
func (c *realCluster) run(args ...string) (out, stderr string, status int) {
	c.t.Helper()
	cmd := c.command(args...)
	var o, e bytes.Buffer
	cmd.Stdout, cmd.Stderr = &o, &e
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		c.t.Fatal(err)
	}
	return o.String(), e.String(), cmd.ProcessState.ExitCode()
}

func (c *realCluster) mustRun(args ...string) string {
	c.t.Helper()
	out, stderr, status := c.run(args...)
	if status != 0 {
		c.t.Fatalf("runink %s: exit status %d\n%s", strings.Join(args, " "), status, stderr)
	}
	return out
}

// captureState returns everything that a command could change: the control plane's tables (read from a backup, which
// includes their revisions), the runs as users see them, the blobs and partial uploads, and the user's files.
func (c *realCluster) captureState() map[string]string {
	c.t.Helper()
	all := map[string]string{}
	all["runink ps --all"] = c.mustRun("ps", "--all", "-o", "json")
	c.addTables(all, c.plainBackup())
	c.addFiles(all, "blobs", c.statePath("blobs"))
	c.addFiles(all, "work", c.work)
	c.addFiles(all, "tmp", c.tmp)
	return all
}

// plainBackup takes a backup, and returns its decrypted content.
func (c *realCluster) plainBackup() []byte {
	c.t.Helper()
	path := filepath.Join(c.home, "backup")
	c.mustRun("cluster", "snapshot", path)
	cmd := &cobra.Command{}
	addClientFlags(cmd)
	cmd.SetContext(c.t.Context())
	api, err := dialAPI(cmd)
	if err != nil {
		c.t.Fatal(err)
	}
	defer api.Close()
	f, err := backup.Open(path, backup.ClusterKeys(c.t.Context(), api, ""))
	if err != nil {
		c.t.Fatal(err)
	}
	var content bytes.Buffer
	if err := f.State.Backup(c.t.Context(), &content); err != nil {
		c.t.Fatal(err)
	}
	return content.Bytes()
}

// addTables adds every value in a backup to all. The format is described in barn/snapshot.go. It skips the audit
// records of rejected commands and the responses cached by request ID, because a rejected command may write both.
// Any other audit record counts as a change.
func (c *realCluster) addTables(all map[string]string, data []byte) {
	c.t.Helper()
	const header = len("RKBARN\x00\x01") + 8
	r := bytes.NewReader(data[header:])
	field := func() []byte {
		n, err := binary.ReadUvarint(r)
		if err != nil || n > uint64(r.Len()) {
			c.t.Fatalf("backup has an invalid field length of %d bytes: %v", n, err)
		}
		b := make([]byte, n)
		_, _ = r.Read(b) // the length was checked above
		return b
	}
	if data[len("RKBARN\x00")] > 1 {
		field() // skip the state version, which is also stored in the tables
	}
	for key := field(); len(key) > 0; key = field() {
		value := field()
		switch {
		case key[0] == 0: // responses cached by request ID
			continue
		case bytes.HasPrefix(key, []byte("/utilization/")), bytes.HasPrefix(key, []byte("/readlog/")): // written by a timer, not by requests
			continue
		case bytes.HasPrefix(key, []byte("/audit/")):
			if !bytes.Contains(value, []byte(`"outcome":"ok"`)) {
				continue
			}
		}
		all["table "+string(key)] = string(value)
	}
}

// addFiles adds the mode and checksum of every file under dir to all.
func (c *realCluster) addFiles(all map[string]string, name, dir string) {
	c.t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		at := name + strings.TrimPrefix(path, dir)
		if e.IsDir() {
			return nil
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		all[at] = fmt.Sprintf("%s, %x", info.Mode(), sha256.Sum256(data))
		return nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// checkUnchanged reports an error for every difference from before, and returns the current state.
func (c *realCluster) checkUnchanged(before map[string]string) map[string]string {
	c.t.Helper()
	now := c.captureState()
	for _, d := range differences(before, now) {
		c.t.Errorf("changed: %s", d)
	}
	return now
}

// client returns an API client that is authenticated as the operator.
func (c *realCluster) client() *apiclient.Client {
	c.t.Helper()
	cfg, err := clientconfig.Load()
	if err != nil {
		c.t.Fatal(err)
	}
	api, err := (&clientContext{cfg.Contexts["test"], "test", cfg, newRootCmd()}).dial()
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { api.Close() })
	return api
}

// differences describes each entry that was added, removed or changed.
func differences(before, after map[string]string) []string {
	var out []string
	both := maps.Clone(before)
	maps.Copy(both, after)
	for _, k := range slices.Sorted(maps.Keys(both)) {
		b, hadBefore := before[k]
		a, hasAfter := after[k]
		switch {
		case !hadBefore:
			out = append(out, k+" is new")
		case !hasAfter:
			out = append(out, k+" was removed")
		case a != b:
			out = append(out, fmt.Sprintf("%s was\n%s\nis\n%s", k, b, a))
		}
	}
	return out
}
