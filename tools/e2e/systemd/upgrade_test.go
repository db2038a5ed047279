//go:build cluster

package systemd

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/runink/runink/controlplane/barn"
)

// another writes the programs of a release that differs from the one that runs, and returns its runink.
func (s *site) another(t *testing.T, name string, program func(name string) []byte) string {
	t.Helper()
	dir := filepath.Join(s.dir, name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, p := range []string{"runink", "runink-engine", "runink-engine-net", "runink-job", "runink-connect-s3"} {
		if err := os.WriteFile(filepath.Join(dir, p), program(p), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "runink")
}

// runs is the digest of the program that the host's agent runs, and those of the files there.
const runs = `sha256sum </proc/$(systemctl show --value --property MainPID runink-agent)/exe; cd /usr/local/bin; sha256sum <runink; sha256sum <runink.old; while [ -e /etc/systemd/system/runink-upgrade.service ]; do sleep 0.2; done`

func upgraded(ctx context.Context, t *testing.T, s *site) {
	// What one cannot replace is refused before anything is changed.
	next := s.another(t, "next", func(name string) []byte {
		if name != "runink" { // no test after this one runs a pipeline without Go steps
			return []byte("another build of " + name)
		}
		data, err := os.ReadFile(filepath.Join(root, "bin", name))
		if err != nil {
			t.Fatal(err)
		}
		return append(data, "another build"...)
	})
	s.notEnforced(ctx, t, "its folder is read-only", func(n node) bool { return n.Program != nil && strings.Contains(n.Program.Fixed, "read-only") })
	if out, err := s.CLI.Run(ctx, "node", "upgrade", "--binary", next); err == nil || !strings.Contains(err.Error(), "/usr/local/bin cannot be written") {
		t.Errorf("a file system that is read-only: %v\n%s", err, out)
	}
	s.sh.run(ctx, t, "mount -o remount,rw /usr/local && install /dev/null /usr/local/bin/runink-connect-s3 && systemctl restart runink-agent")
	s.notEnforced(ctx, t, "it can be upgraded", func(n node) bool { return n.State == "ready" && n.Program != nil && n.Program.Fixed == "" })

	old := strings.Fields(s.sh.run(ctx, t, "cp /usr/local/bin/runink /usr/local/bin/runink.old; "+runs))
	out, err := s.CLI.Run(ctx, "node", "upgrade", "--binary", next)
	if err != nil {
		t.Fatalf("%v\n%s", err, s.sh.run(ctx, t, "journalctl --no-pager --unit runink-upgrade --unit runink-agent | tail -40"))
	}
	if !strings.Contains(out, "n2  runs ") || !strings.Contains(out, "n1  unchanged: it boots an image") {
		t.Errorf("upgrade said\n%s", out)
	}
	if got := s.sh.run(ctx, t, "cat /usr/local/bin/runink-connect-s3; test ! -e /usr/local/bin/runink-job"); strings.TrimSpace(got) != "another build of runink-connect-s3" {
		t.Errorf("the connector of the host is %q", got)
	}
	now := strings.Fields(s.sh.run(ctx, t, runs))
	if len(now) != 6 || now[0] == old[0] || now[2] != now[0] || now[4] != old[0] {
		t.Errorf("agent, runink and runink.old were %q, and are %q", old, now)
	}
	s.notEnforced(ctx, t, "ready and given work", func(n node) bool { return n.State == "ready" && !n.lacks(fencing) })
	if out, err = s.CLI.Run(ctx, "node", "upgrade", "n2", "--binary", next); err != nil || !strings.Contains(out, "n2  ran it already") {
		t.Errorf("a second time: %v\n%s", err, out)
	}
	if out, err = s.CLI.Run(ctx, "audit", "--action", "nodes.upgrade"); err != nil || !strings.Contains(out, debian) {
		t.Errorf("the audit log: %v\n%s", err, out)
	}
}

func wentBack(ctx context.Context, t *testing.T, s *site) {
	old := strings.Fields(s.sh.run(ctx, t, runs))
	// It says its version, and is no node.
	bad := s.another(t, "bad", func(string) []byte {
		return []byte(`#!/bin/sh
[ "$1" = version ] || exec sleep infinity
echo '{"version":"bad","system":"linux/amd64","state_version":` + strconv.Itoa(barn.StateVersion) + `,"program":"sha256:'$(sha256sum <"$0" | cut -d' ' -f1)'"}'
`)
	})
	// The trial of programs that never get ready lasts a minute, and not three as on other emulated machines.
	const config = "/var/lib/runink/config.json"
	s.sh.run(ctx, t, "cp -a "+config+" /root/ && sed -i 's/\"time_scale\": *[0-9.]*/\"time_scale\":1/' "+config+" && ! cmp -s "+config+" /root/config.json")
	out, err := s.CLI.Run(ctx, "node", "upgrade", debian, "--binary", bad)
	if err == nil || !strings.Contains(err.Error(), "node n2 runs its old release again: the node was not ready within") {
		t.Errorf("%v\n%s", err, out)
	}
	if now := strings.Fields(s.sh.run(ctx, t, runs)); len(now) != 6 || now[0] != old[0] || now[2] != old[0] {
		t.Errorf("agent, runink and runink.old were %q, and are %q", old, now)
	}
	s.sh.run(ctx, t, "mv /root/config.json "+config+" && systemctl restart runink-agent")
	s.notEnforced(ctx, t, "ready and given work", func(n node) bool { return n.State == "ready" && !n.lacks(fencing) })
}
