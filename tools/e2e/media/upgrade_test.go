//go:build cluster

package media

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/image"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/e2e/topology"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

// writeImage writes an image with the metal image's kernel and the given version and initramfs, and returns its
// directory.
func writeImage(t *testing.T, version string, initramfs []byte) string {
	t.Helper()
	dir := t.TempDir()
	files := map[string][]byte{
		image.VmlinuzFile: readImageFile(t, image.VmlinuzFile), image.InitramfsFile: initramfs,
		image.ManifestFile: fmt.Appendf(nil, `{"version":%q,"state_version":%d}`, version, barn.StateVersion),
	}
	var sums strings.Builder
	for name, data := range files {
		sum := sha256.Sum256(data)
		fmt.Fprintf(&sums, "%s  %s\n", hex.EncodeToString(sum[:]), name)
	}
	files[image.SumsFile] = []byte(sums.String())
	for name, data := range files {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// readImageFile returns the contents of a file in the metal image.
func readImageFile(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(metal, name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// cpioWithFile returns an initramfs archive that contains a single file.
func cpioWithFile(t *testing.T, name, text string) []byte {
	t.Helper()
	tree := &image.Tree{}
	var packed bytes.Buffer
	err := tree.File(name, 0o755, []byte(text))
	if _, werr := tree.WriteTo(&packed); err != nil || werr != nil {
		t.Fatal(err, werr)
	}
	return packed.Bytes()
}

const nextVersion = "sha256:next"

// writeNextImage writes the metal image under another version.
func writeNextImage(t *testing.T) string {
	// When archives are concatenated, a file in the later archive takes precedence.
	initramfs := readImageFile(t, image.InitramfsFile)
	initramfs = append(initramfs, make([]byte, -len(initramfs)&3)...)
	initramfs = append(initramfs, cpioWithFile(t, "etc/os-release", "IMAGE_VERSION="+nextVersion+"\n")...)
	return writeImage(t, nextVersion, initramfs)
}

// The runbook's commands update a node that has no agent, and that serves network boots from the disk that is written.
// The node then returns to its previous image, and reboots.
//
//test:covers init cmd/runink/nodecmd internal/node/restart internal/rollout controlplane/services/rollouts docs/operate/upgrade.md
func TestKernelUpdateRunbook(t *testing.T) {
	c := shared.Cluster(t)
	ctx := topology.Context(t, c, 12*time.Minute) // the guest boots four times
	run := func(line string) string {
		t.Helper()
		out, err := c.Run(ctx, strings.Fields(line)...)
		if err != nil {
			t.Fatalf("runink %s: %v\n%s", line, err, c.Describe(30))
		}
		return out
	}
	await := func(line, pattern string) {
		wait.For(ctx, t, pattern, func() error {
			out, err := c.Run(ctx, strings.Fields(line)...)
			if err == nil && !regexp.MustCompile(pattern).MatchString(out) {
				return errors.New(out)
			}
			return err
		})
	}
	follow := func(heading, imageDir string) {
		commands, err := operator.RunbookCommands(filepath.Join(root, "docs", "operate", "upgrade.md"), heading)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range commands {
			run(strings.ReplaceAll(line, "build/metal", imageDir))
		}
		await("rollout get", `(?s)is done.*`+guest+` +done`)
	}
	disk := filepath.Join(t.TempDir(), "disk.img")
	args := strings.TrimSpace(run("token create -q --role control --node "+guest)) + " runink.netboot=" + c.Addr(guest).String()
	runInRepo(ctx, t, "make", "-o", "metal", "disk", "WORDS=-out "+disk+" -state-size 256 "+args)
	if err := os.Truncate(disk, 3<<30); err != nil {
		t.Fatal(err)
	}
	mark := powerOn(ctx, t, c, func(cfg *qemu.MachineConfig) {
		cfg.Firmware, cfg.Media = qemu.BIOS, []qemu.Media{{Bus: qemu.SATA, Path: disk}}
	})
	const booted, kept = `^runink: booted node=n2 role=control `, `^runink: the node is ready: the disk boots this image from now on image=`
	awaitLine(ctx, t, c, mark, booted)
	await("node get -o json "+guest, `"reverts": +true`)

	follow("Update the kernel", writeNextImage(t))
	awaitLine(ctx, t, c, mark, kept+nextVersion+`$`)

	mark = c.Machine(guest).Console.Mark()
	follow("Reverse an upgrade", "")
	awaitLine(ctx, t, c, mark, kept+`sha256:[0-9a-f]+$`)

	mark = c.Machine(guest).Console.Mark()
	run("node reboot " + guest)
	awaitLine(ctx, t, c, mark, booted)

	run("cluster transfer-leadership n1")
	run("node remove " + guest)
	await("cluster status -o json", `"voters": +1\b`)
}

// testUpgrade upgrades a node that is installed on its own disk. The node must boot the new image from then on. If
// an image does not start, the node must roll back.
func testUpgrade(ctx context.Context, t *testing.T, c *vm.Cluster) {
	mark := c.Machine(guest).Console.Mark()
	out, err := c.Run(ctx, "node", "upgrade", "--image", writeNextImage(t))
	if err != nil || !strings.Contains(out, guest+"  runs image "+nextVersion) || !strings.Contains(out, "n1  unchanged: the node boots from the network or removable media") {
		t.Fatalf("node upgrade: got %v, want %s upgraded and n1 unchanged\n%s", err, guest, out)
	}
	awaitLine(ctx, t, c, mark, `^runink: the node is ready: the disk boots this image from now on image=`+nextVersion+`$`)

	// The kernel cannot start init in this image, so the node must return to the previous image automatically.
	mark = c.Machine(guest).Console.Mark()
	out, err = c.Run(ctx, "node", "upgrade", guest, "--image", writeImage(t, "sha256:bad", cpioWithFile(t, "init", "no program")))
	if err == nil || !strings.Contains(err.Error(), "node "+guest+" rolled back to its old release: the machine rebooted before the node was ready with image sha256:bad") {
		t.Errorf("upgrade to a broken image: got %v, want a rollback error\n%s", err, out)
	}
	awaitLine(ctx, t, c, mark, `^runink: node name=n2 .* image=`+nextVersion+` `)
	awaitReady(ctx, t, c, mark)
}
