package servers

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// IcebergCatalog is SeaweedFS, which serves an Iceberg REST catalog and the S3 bucket "warehouse" for its tables. The
// catalog needs no login, and the keys for S3 are test:test.
type IcebergCatalog struct {
	URL, S3Endpoint string
	process         *process
}

// StartIcebergCatalog starts a catalog with no namespaces that runs until the test ends.
func StartIcebergCatalog(t Owner) *IcebergCatalog {
	t.Helper()
	needs(t, "SeaweedFS")
	weed, dir := installedPath(t, "build/iceberg/bin/weed"), t.TempDir()
	const identities = `{"identities": [{"name": "anonymous", "actions": ["Admin"]},
		{"name": "test", "actions": ["Admin"], "credentials": [{"accessKey": "test", "secretKey": "test"}]}]}`
	if err := os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{
		"-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=64",
		"-volume.max=64", "-filer", "-filer.localSocket=filer.sock", "-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock",
	}
	address := map[string]string{}
	for _, flag := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port", "s3.port.grpc", "s3.port.iceberg"} {
		address[flag] = freeAddress(t)
		args = append(args, "-"+flag+"="+port(address[flag]))
	}
	t.Cleanup(func() { // no flag moves these sockets
		for _, role := range []string{"master", "volume", "filer", "s3"} {
			if err := os.RemoveAll(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%s.sock", role, port(address[role+".port.grpc"]))); err != nil {
				t.Logf("%v", err)
			}
		}
	})
	cmd := exec.Command(weed, args...)
	cmd.Dir, cmd.Env = dir, environment("HOME="+dir)
	c := &IcebergCatalog{URL: "http://" + address["s3.port.iceberg"], S3Endpoint: "http://" + address["s3.port"]}
	c.process = start(t, address["s3.port.iceberg"], cmd, syscall.SIGKILL)
	c.process.await(t, address["s3.port"])

	flag := func(role string) string {
		return fmt.Sprintf("-%s=%s.%s", role, address[role+".port"], port(address[role+".port.grpc"]))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, weed, "-logtostderr", "shell", flag("master"), flag("filer"))
	shell.Dir, shell.Env = dir, environment("HOME="+dir, "TMPDIR="+dir)
	shell.Stdin = strings.NewReader("s3tables.bucket -create -name warehouse -account 000000000000\n")
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("create the warehouse: %v\n%s", err, out)
	}
	return c
}

// Stop kills the server.
func (c *IcebergCatalog) Stop(t Owner) {
	t.Helper()
	c.process.stop(t, syscall.SIGKILL)
}

// PyIceberg returns a command that runs Python with pyiceberg, without the user's configuration.
func PyIceberg(t Owner, args ...string) *exec.Cmd {
	t.Helper()
	needs(t, "pyiceberg")
	cmd := exec.Command(installedPath(t, filepath.Join("build", "iceberg", "bin", "python")), args...)
	cmd.Env, cmd.Stderr = environment("HOME="+t.TempDir(), "AWS_EC2_METADATA_DISABLED=true"), os.Stderr
	return cmd
}
