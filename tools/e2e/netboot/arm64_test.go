//go:build cluster

package netboot

import (
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/trust/secureboot/signtest"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/vm"
)

// TestARM64Image cross-compiles the image. That takes minutes with an empty build cache, so it comes before
// TestARM64Worker, which then finds everything compiled.
//
//test:covers image tools/image
func TestARM64Image(t *testing.T) {
	mustRun(t, root, "make", "image", "ARCH=arm64")
	for _, name := range []string{"runink", "runink-node", "runink-engine"} {
		f, err := elf.Open(filepath.Join(root, "bin", "linux-arm64", name))
		signtest.Must(t, err)
		signtest.Must(t, f.Close())
		if f.Machine != elf.EM_AARCH64 {
			t.Errorf("%s is built for %s", name, f.Machine)
		}
	}
}

// An arm64 machine boots with UEFI HTTP boot, installs itself and joins an amd64 node's cluster. It then shares a
// pipeline run with that node, runs a job, and is upgraded.
//
//test:covers internal/node/arch slice/sandbox image pipeline/builder
func TestARM64Worker(t *testing.T) {
	flights, system := filepath.Join(root, "examples", "flights"), t.TempDir()
	mustRun(t, root, "make", "image", "ARCH=arm64")
	mustRun(t, ".", "env", "GOARCH=arm64", "go", "build", "-o", system+"/bin/sh", "./testdata/whereami")
	signtest.Must(t, os.Mkdir(system+"/etc", 0o755))
	s := newSite(t)
	signtest.Must(t, s.vm.Configure(func(c *qemu.MachineConfig) { c.Arch = arch.ARM64 }))
	args := []string{"runink.enroll=only", "runink.boothost=" + hostAddress}
	signed, id := s.sign(cloudImage+"-arm64", args...)
	s.run("image", "verify", signed, "--image", cloudImage+"-arm64")
	startHost(t, s.Cluster.Cluster, nil, s.CLI.Bin, "netboot", "--listen", hostAddress, "--image", signed)
	disk := emptyDisk(t)
	s.boot("http", disk, virtio(s.writeMedium("config", signed, s.run("install", "n2", "--disk", "/dev/vda", "-q")...)))
	s.awaitLines(enrolledLine, verifiedLine(id), installedLine, vm.ReadyLine)

	expect := func(want, command string) {
		t.Helper()
		if out, err := s.CLI.Cmd(s.ctx, strings.Fields(command)...).CombinedOutput(); !regexp.MustCompile(want).Match(out) {
			t.Errorf("%s: %v, want %s in\n%s", command, err, want, out)
		}
	}
	s.run("herd", "put", "analytics")
	expect(`fits on none of 2 nodes.*label on 1`, "run --dry-run "+flights+"/flights.dsl")
	s.run("run", flights+"/flights.dsl", "--arch", "amd64,arm64", "--wait", "--id-file", s.file("id"))
	text, err := os.ReadFile(s.file("id"))
	signtest.Must(t, err)
	run := strings.TrimSpace(string(text))
	expect(`(?s) n1 .* n2 | n2 .* n1 `, "ps "+run)
	for _, sink := range []string{"late", "rest", "rejected"} {
		s.run("artifact", "get", run+"/"+sink, "-o", s.file(sink+".jsonl"))
	}
	mustRun(t, flights, "go", "run", "./verify", s.dir)
	s.run("node", "drain", "n1", "--reason", "test")
	signtest.Must(t, os.WriteFile(s.file("copy.dsl"), []byte(copyRows), 0o600))
	signtest.Must(t, os.WriteFile(s.file("rows.csv"), []byte("value\n1\n"), 0o600))
	expect(`succeeded`, "run --herd analytics --wait "+s.file("copy.dsl"))
	s.run("node", "resume", "n1")

	nfs := servers.StartNFS(t)
	mustRun(t, ".", "install", "-d", "-o", "2001", nfs.Dir+"/ada")
	address, err := s.Expose(nfs.Address)
	signtest.Must(t, err)
	expect(`home`, "mount put home --at /home --nfs 10.77.0.1:/data --nfs-options port="+strings.TrimPrefix(address, qemu.HostName+":"))
	expect(`ada`, "user put ada --uid 2001 --gid 2000 --herds analytics --logins operator:operator")
	expect(`is at version`, "system put small --from "+system+" --keys "+s.file("keys"))
	const partition = "partition put arm --nodes-with node --system small --default --cpu-share 0.5 --memory-per-cpu 128Mi"
	expect(`system small is built for arm64`, partition)
	expect(`arm`, partition+" --arch arm64")
	expect(`arm64 on n2`, "run --herd analytics --wait --chdir /home/ada -- /bin/sh")

	amd64Image, _ := s.sign(cloudImage, args...)
	expect(`the node runs linux/arm64, but the image is for linux/amd64`, "node upgrade n2 --image "+amd64Image)
	nextImage, id := s.sign(cloudImage+"-arm64", "release=next")
	s.upgrade(nextImage, "", func() { s.awaitLines(verifiedLine(id), imageKeptLine) })
	s.boot("media", disk)
	s.awaitLines(verifiedLine(id), vm.ReadyLine)
}

func mustRun(t *testing.T, dir string, argv ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", argv, err, out)
	}
}
