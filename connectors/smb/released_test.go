package smb

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// The files get the names, contents and times that the release saw.
func TestReleasedPosition(t *testing.T) {
	connectortest.Sales(func(t *testing.T, _ string, _ bool) (string, func(int)) {
		f := newShareDir(t, servers.StartSMB(t), "sales")
		put := func(n int) {
			name, at := fmt.Sprint(n, ".jsonl"), time.Date(2024, 5, 1, 10, 0, n, 0, time.UTC)
			f.put(t, map[string]string{name: connectortest.Sale(n) + "\n"})
			if err := os.Chtimes(filepath.Join(f.server.Dir, f.name, name), at, at); err != nil {
				t.Fatal(err)
			}
		}
		for n := 1; n <= 3; n++ {
			put(n)
		}
		connectortest.InstallConnector(t, "smb")
		relay := servers.StartRelayAt(t, "127.0.4.45:14445", f.server.Address) // The URI must stay the same.
		t.Setenv("RUNINK_SECRET_SMB", f.server.User+":"+f.server.Password)
		return `@source("smb://` + relay.Address + `/data/sales/*.jsonl", follow=true, name=sales) @secret("smb", as="auth")`, put
	}, nil).Test(t)
}
