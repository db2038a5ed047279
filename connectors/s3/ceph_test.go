//go:build cluster

package s3

import (
	"os/exec"
	"testing"
)

// TestServer must also pass against the Ceph gateway, whose conditional writes and listings differ from versitygw's.
//
//test:covers sdk/connector tools/connectortest tools/servers/ceph.go tools/servers/servers.mk
func TestAgainstCeph(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "make", "test-ceph")
	cmd.Dir = "../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
