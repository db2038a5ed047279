package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/freeport"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

func TestClusterAddress(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const url = "https://runink.test"
	c := startRealCluster(t)
	expect := func(ok bool, want string, args ...string) {
		t.Helper()
		out, stderr, status := c.run(append([]string{"cluster", "address"}, args...)...)
		if (status == 0) != ok || !strings.Contains(out+stderr, want) {
			t.Errorf("%v: exit status %d, want %q in:\n%s%s", args, status, want, out, stderr)
		}
	}
	cert, key := servers.Certificate(t, c.work, "127.0.0.1")
	expect(false, "--cert requires --key", url, "--cert", cert)
	expect(false, "a URL is required", "--cert", cert, "--key", key)
	expect(false, "--key: open absent.pem", url, "--cert", cert, "--key", "absent.pem")
	expect(false, "not for runink.test", url, "--cert", cert, "--key", key)
	expect(true, "none")

	closed, err := freeport.Loopback()
	if err != nil {
		t.Fatal(err)
	}
	ca := servers.StartPebble(t, closed, time.Hour)
	if err := os.WriteFile(filepath.Join(c.work, "eab"), []byte(ca.EABKey+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const hint = "port 443 is forwarded"
	expect(false, hint, url, "--acme", ca.Directory, "--acme-ca", ca.CAFile, "--accept-terms", "--eab-id", ca.EABID, "--eab-key", "eab")
	expect(true, hint)
	ca.Stop(t)
	ca.Start(t, c.addr, time.Hour)
	expect(true, "Pebble Intermediate", url)

	if state := string(c.plainBackup()); !strings.Contains(state, url) || strings.Contains(state, "PRIVATE KEY") {
		t.Error("the backup is missing the address or contains an unencrypted key")
	}
	expect(true, "none", "none")
}
