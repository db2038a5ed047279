package netboot

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodedisk"
)

// Files of an image, as the image builder writes them.
const (
	sumsFile      = "SHA256SUMS"
	kernelFile    = "vmlinuz"
	initramfsFile = "initramfs.cpio.zst"
)

// ArchiveFile is what a machine installs from, in the same folder, as `bin/runink-image archive`
// writes it. The sums do not list it: it is known by the kernel and the initramfs in it.
const ArchiveFile = "install.cpio"

// installFile is the initramfs with the archive behind it. They are one file because firmware
// and kernels do not agree on what lies between two: BIOS pads the first, the kernel's EFI stub
// does not, and then does not find the second.
const installFile = "initramfs-install"

// Bounds on what is kept of images that were replaced.
const (
	keepFor    = time.Hour // after a machine was last told of them
	keepImages = 4         // in all
)

// Blob is a file of an image, in memory.
type Blob struct {
	Name   string
	Digest string // SHA-256, hexadecimal
	data   pieces // never written to
}

// Image is what a machine boots.
type Image struct {
	Kernel, Initramfs *Blob
	// Install is what a machine that installs itself boots in Initramfs's place; nil: there is
	// nothing that it could install itself from, or it is not made yet (see forInstall).
	Install *Blob
}

// images serves a folder's image and those it had before. Safe for concurrent use.
type images struct {
	dir string
	log *slog.Logger
	now func() time.Time

	// reading is held by who reads files or joins them, and by whoever changes what is known; it
	// comes before mu, which is never held for long. Who only wants to know what there is waits
	// for no reader.
	reading sync.Mutex
	seen    folder // when it was last read

	mu    sync.Mutex
	known []*known
}

// known is an image that may be asked for; the first is the present one.
type known struct {
	Image
	told time.Time // when a machine was last told of it, or read of it
	uses int       // transfers under way

	cannot error // why no machine can be installed with it
	// parts is what a medium has beside the image to be installed from, by path; nil: the folder
	// is no medium's.
	parts map[string][]byte
}

func (k *known) blobs() []*Blob { return []*Blob{k.Kernel, k.Initramfs, k.Install} }

// folder is the state of an image's folder: it changes with what is read of it.
type folder struct{ sums, kernel, initramfs, archive, grub fileState }

// fileState tells a file from one that replaced it, in the same tick of the clock and as long,
// too. One that is not there has none.
type fileState struct {
	inode   uint64
	size    int64
	changed time.Time
}

func stateOf(file ...string) (s fileState) {
	info, err := os.Stat(filepath.Join(file...))
	if err != nil {
		return s
	}
	s.size, s.changed = info.Size(), info.ModTime()
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		s.inode = st.Ino
	}
	return s
}

// openImages reads the image of a folder.
//
// Errors: NotFound, or Corrupt if a file is not what SHA256SUMS says.
func openImages(dir string, log *slog.Logger) (*images, error) {
	i := &images{dir: dir, log: log, now: time.Now}
	if err := i.read(); err != nil {
		return nil, err
	}
	if _, ok := mediumOf(dir); ok && i.known[0].cannot != nil {
		log.Warn("no machine can be installed from this medium", "err", i.known[0].cannot, "hint", errs.HintOf(i.known[0].cannot))
	}
	return i, nil
}

// read takes up what the folder holds, if that changed since it was last read; i.reading is
// held. An image that is not whole is an error, once.
func (i *images) read() error {
	root, isMedium := mediumOf(i.dir)
	now := folder{
		sums: stateOf(i.dir, sumsFile), kernel: stateOf(i.dir, kernelFile), initramfs: stateOf(i.dir, initramfsFile),
		archive: stateOf(i.dir, ArchiveFile), grub: stateOf(root, nodedisk.GRUBDir, sumsFile),
	}
	if now == i.seen && len(i.known) > 0 {
		return nil
	}
	i.seen = now // what changes while it is read is read again
	img, err := readImage(i.dir)
	if err != nil {
		return err
	}
	k := &known{Image: Image{Kernel: i.had(img.Kernel), Initramfs: i.had(img.Initramfs)}, told: i.now()}
	if isMedium && now.archive == (fileState{}) {
		k.parts, k.cannot = readParts(root)
	} else if k.Install, k.cannot = i.join(k.Image, filepath.Join(i.dir, ArchiveFile)); k.cannot == nil {
		k.Install = i.had(k.Install)
	}
	i.log.Info("an image", "kernel", k.Kernel.Digest, "initramfs", k.Initramfs.Digest)
	i.mu.Lock()
	defer i.mu.Unlock()
	i.put(k)
	return nil
}

// had returns the file that is known already if it is the same as b: nothing is held twice.
func (i *images) had(b *Blob) *Blob {
	for _, k := range i.known {
		for _, old := range k.blobs() {
			if old != nil && old.Digest == b.Digest {
				return old
			}
		}
	}
	return b
}

func noImage(err error) error {
	return errs.E(errs.NotFound, "read image", "%w", err).WithHint("build one by make metal (or make image, for virtual machines), and name its folder by --image")
}

// readImage reads kernel and initramfs and compares them with the sums.
func readImage(dir string) (Image, error) {
	const op = "read image"
	var img Image
	sums, err := os.ReadFile(filepath.Join(dir, sumsFile))
	if err != nil {
		return img, noImage(err)
	}
	want := map[string]string{}
	for line := range strings.Lines(string(sums)) {
		sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		want[name] = sum
	}
	for _, f := range []struct {
		name string
		blob **Blob
	}{{kernelFile, &img.Kernel}, {initramfsFile, &img.Initramfs}} {
		data, err := os.ReadFile(filepath.Join(dir, f.name))
		if err != nil {
			return img, noImage(err)
		}
		b := newBlob(f.name, data)
		if want[f.name] != b.Digest {
			return img, errs.E(errs.Corrupt, op, "%s has sha256 %s, and %s says %q", f.name, b.Digest, sumsFile, want[f.name]).
				WithHint("build the image again")
		}
		if f.name == kernelFile && bytes.HasPrefix(data, []byte("\x1f\x8b")) { // gzip
			return img, errs.E(errs.Invalid, op, "iPXE cannot start a kernel for arm64").WithHint("sign the image with `runink image sign`, and give that folder")
		}
		*f.blob = b
	}
	return img, nil
}

func newBlob(name string, data ...[]byte) *Blob {
	sum := sha256.New()
	for _, d := range data {
		sum.Write(d)
	}
	return &Blob{Name: name, Digest: hex.EncodeToString(sum.Sum(nil)), data: data}
}

// present returns the folder's image, a new one if it was built since. While the folder
// holds none that is whole, or somebody else reads it, that is the one before.
//
// A machine can be installed with it (see forInstall), or cannot says why not: NotFound if the
// folder has no archive and is not a medium's, Conflict if the archive is another image's. A
// machine that began with an archive that was replaced ends with it.
func (i *images) present() (img Image, cannot error) {
	if i.reading.TryLock() {
		if err := i.read(); err != nil {
			i.log.Warn("the image folder holds no whole image; the one before is served", "folder", i.dir, "err", err)
		}
		i.reading.Unlock()
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	k := i.known[0]
	k.told = i.now()
	return k.Image, k.cannot
}

// noArchive is an error with what to type on the boot host.
func (i *images) noArchive(kind errs.Kind, format string, args ...any) error {
	return errs.E(kind, "read install archive", format, args...).WithField(nodecfg.Prefix+"install").
		WithHint("on the boot host: bin/runink-image archive -image %s -out %s", i.dir, filepath.Join(i.dir, ArchiveFile))
}

// join makes one file of an image's initramfs and the archive in file.
func (i *images) join(img Image, file string) (*Blob, error) {
	archive, err := os.ReadFile(file)
	if err != nil {
		return nil, i.noArchive(errs.NotFound, "%w", err)
	}
	// It is not compressed: what is in it stands there as it is.
	if !bytes.Contains(archive, img.Kernel.data[0]) || !bytes.Contains(archive, img.Initramfs.data[0]) {
		return nil, i.noArchive(errs.Conflict, "%s is of another image than the one in its folder", file)
	}
	return i.behind(img, archive), nil
}

// behind puts an archive behind an image's initramfs.
func (i *images) behind(img Image, archive []byte) *Blob {
	const align = 4 // of the header that begins an archive (Linux, early-userspace/buffer-format)
	initramfs := img.Initramfs.data[0]
	pad := make([]byte, -len(initramfs)&(align-1))
	b := newBlob(installFile, initramfs, pad, archive)
	i.log.Info("an install archive", "with", img.Initramfs.Digest, "together", b.Digest)
	return b
}

// put puts an image first and forgets those that nobody uses, or that it has all of.
func (i *images) put(first *known) {
	i.known = slices.Insert(i.known, 0, first)
	kept := i.known[:1]
	for _, k := range i.known[1:] {
		if k.Kernel == first.Kernel && k.Initramfs == first.Initramfs && (k.Install == nil || k.Install == first.Install) {
			continue
		}
		if k.uses > 0 || i.now().Sub(k.told) < keepFor && len(kept) < keepImages {
			kept = append(kept, k)
		}
	}
	clear(i.known[len(kept):])
	i.known = kept
}

// open returns a file by digest and name. done is called when it has been read.
func (i *images) open(digest, name string) (r *io.SectionReader, done func(), ok bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, k := range i.known {
		for _, b := range k.blobs() {
			if b != nil && b.Digest == digest && b.Name == name {
				k.uses++
				return io.NewSectionReader(b.data, 0, b.data.size()), func() {
					i.mu.Lock()
					defer i.mu.Unlock()
					k.uses--
					k.told = i.now()
				}, true
			}
		}
	}
	return nil, nil, false
}
