//go:build cluster

package media

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/image"
	"github.com/runink/runink/tools/harness"
)

// another makes an image with the metal image's kernel that calls itself version, and returns its folder.
func another(t *testing.T, version string, initramfs []byte) string {
	t.Helper()
	dir := t.TempDir()
	files := map[string][]byte{
		image.VmlinuzFile: part(t, image.VmlinuzFile), image.InitramfsFile: initramfs,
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

// part is a file of the metal image.
func part(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(metal, name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// archive is one file, as an archive for the kernel.
func archive(t *testing.T, name, text string) []byte {
	t.Helper()
	tree := &image.Tree{}
	var packed bytes.Buffer
	err := tree.File(name, 0o755, []byte(text))
	if _, werr := tree.WriteTo(&packed); err != nil || werr != nil {
		t.Fatal(err, werr)
	}
	return packed.Bytes()
}

// A node on its own disk takes a new image, and boots it from then on. It goes back from one that does not
// come up.
func upgraded(ctx context.Context, t *testing.T, c *harness.Cluster) {
	const next = "sha256:next"
	mark := c.Machine(guest).Console.Mark()
	// Where two archives follow each other, the kernel takes a file from the later one.
	initramfs := part(t, image.InitramfsFile)
	initramfs = append(initramfs, make([]byte, -len(initramfs)&3)...)
	initramfs = append(initramfs, archive(t, "etc/os-release", "IMAGE_VERSION="+next+"\n")...)
	out, err := c.CLI.Run(ctx, "node", "upgrade", "--image", another(t, next, initramfs))
	if err != nil || !strings.Contains(out, guest+"  runs image "+next) || !strings.Contains(out, "n1  unchanged: it boots from the network or a medium") {
		t.Fatalf("%v\n%s", err, out)
	}
	see(ctx, t, c, mark, `^runink: the node is ready: the disk boots this image from now on image=`+next+`$`)

	// Its kernel starts no first process, and the one before is back without anybody's help.
	mark = c.Machine(guest).Console.Mark()
	out, err = c.CLI.Run(ctx, "node", "upgrade", guest, "--image", another(t, "sha256:bad", archive(t, "init", "no program")))
	if err == nil || !strings.Contains(err.Error(), "node "+guest+" runs its old release again: the machine started again before the node was ready with image sha256:bad") {
		t.Errorf("%v\n%s", err, out)
	}
	see(ctx, t, c, mark, `^runink: node name=n2 .* image=`+next+` `)
	ready(ctx, t, c, mark)
}
