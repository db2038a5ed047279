//go:build cluster

package netboot

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/trust/secureboot/signtest"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/e2e/topology"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/vm"
)

var cloudImage, metalImage = filepath.Join(root, "build", "image"), filepath.Join(root, "build", "metal")

// site consists of a control node, the operator's signing keys, and a machine n2 whose firmware supports Secure
// Boot.
type site struct {
	*vm.Cluster
	t          *testing.T
	ctx        context.Context
	dir        string
	workerArgs []string // kernel arguments that all workers share
	vm         *qemu.Machine
	mark       qemu.Mark
}

func newSite(t *testing.T) *site {
	bin, err := filepath.Abs(filepath.Join(root, "bin", "runink"))
	signtest.Must(t, err)
	c := testcluster.Start(t, vm.New, vm.Config{Dir: t.TempDir(), Bin: bin, Image: cloudImage, Nodes: 1, Spare: 1, Progress: topology.Progress()})
	ctx, cancel := context.WithTimeout(t.Context(), c.Scaled(10*time.Minute))
	t.Cleanup(cancel)
	s := &site{Cluster: c, t: t, ctx: ctx, dir: t.TempDir(), vm: c.Machine("n2")}
	signtest.Must(t, c.Up(ctx))
	s.run("image", "keys", s.file("keys"))
	s.workerArgs = slices.DeleteFunc(s.run("token", "create", "-q", "--node", "n2", "--role", "worker"), regexp.MustCompile(`^runink\.(node|token)=`).MatchString)
	return s
}

func (s *site) file(name string) string { return filepath.Join(s.dir, name) }

// run runs a runink command and returns its output, split at white space.
func (s *site) run(args ...string) []string {
	s.t.Helper()
	out, err := s.CLI.Run(s.ctx, args...)
	signtest.Must(s.t, err)
	return strings.Fields(out)
}

// sign signs an image for workers and returns its directory and ID.
func (s *site) sign(image string, extraArgs ...string) (dir, id string) {
	s.t.Helper()
	dir = s.t.TempDir()
	return dir, s.run(slices.Concat([]string{"image", "sign", "--keys", s.file("keys"), "--image", image, "--out", dir, "mitigations=off"}, s.workerArgs, extraArgs)...)[1]
}

func (s *site) writeMedium(kind, image string, args ...string) string {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), kind)
	out, err := exec.CommandContext(s.ctx, filepath.Join(root, "bin", "runink-image"), append([]string{kind, "-image", image, "-out", file}, args...)...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
	return file
}

// enrolledKeys writes a site's signing keys to dir, and returns an OVMF variable store in which they are enrolled. A
// test that is not about enrolment saves one boot by starting with these.
func enrolledKeys(t *testing.T, dir string) (vars []byte) {
	t.Helper()
	from := released.UnpackEncrypted(t, released.Newest())
	signtest.Must(t, os.RemoveAll(dir))
	signtest.Must(t, os.Rename(filepath.Join(from, released.SiteKeys), dir))
	vars, err := os.ReadFile(filepath.Join(from, released.Firmware))
	signtest.Must(t, err)
	return vars
}

func virtio(file string) qemu.Media { return qemu.Media{Bus: qemu.Virtio, Path: file} }

func emptyDisk(t *testing.T) qemu.Media {
	file := filepath.Join(t.TempDir(), "disk")
	signtest.Must(t, os.WriteFile(file, nil, 0o600))
	signtest.Must(t, os.Truncate(file, 1<<30))
	return virtio(file)
}

// boot power-cycles the machine and boots it with the given method: "http", "pxe" or "media".
func (s *site) boot(method string, media ...qemu.Media) {
	s.t.Helper()
	s.vm.PowerCut()
	err := s.vm.Configure(func(c *qemu.MachineConfig) {
		c.Kernel, c.Initrd, c.Disks, c.CPUs = "", "", nil, 1
		c.Firmware, c.Vars, c.Media, c.NetBoot, c.HTTPBoot = qemu.SecureBoot, s.file("vars"), media, method != "media", method == "http"
	})
	if err == nil {
		s.mark, err = s.vm.PowerOn(s.ctx)
	}
	signtest.Must(s.t, err)
}

// awaitLines waits for console lines that match the patterns, in order. It fails the test immediately if the boot
// fails.
func (s *site) awaitLines(patterns ...string) {
	s.t.Helper()
	for _, p := range patterns {
		ctx, cancel := context.WithTimeout(s.ctx, s.Scaled(100*time.Second))
		line, _, err := s.vm.Console.Wait(ctx, s.mark, regexp.MustCompile(p+`|runink: FAILED|Kernel panic|Access Denied|No bootable option|UEFI Interactive Shell|did not start\.|node upgrade failed`))
		cancel()
		if err != nil || !regexp.MustCompile(p).MatchString(line.Text) {
			s.t.Fatalf("waiting for %q: %q, %v", p, line.Text, err)
		}
		s.mark += qemu.Mark(slices.Index(s.vm.Console.Since(s.mark), line) + 1)
		s.t.Log(time.Now().Format(time.TimeOnly), line.Text)
	}
}

// upgrade runs `node upgrade`, calls whileRunning before the command finishes, and checks the result. If wantErr is
// empty, the command must succeed. Otherwise its error must contain wantErr.
func (s *site) upgrade(image, wantErr string, whileRunning func()) {
	s.t.Helper()
	ended := make(chan error, 1)
	s.mark = s.vm.Console.Mark()
	go func() {
		_, err := s.CLI.Run(s.ctx, "node", "upgrade", "n2", "--image", image)
		ended <- err
	}()
	if whileRunning != nil {
		whileRunning()
	}
	if err := <-ended; (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
		s.t.Fatalf("node upgrade: want error %q, got %v", wantErr, err)
	}
}
