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
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodedisk"
)

// Files of an image, as the image builder writes them.
const (
	sumsFile      = "SHA256SUMS"
	kernelFile    = "vmlinuz"
	initramfsFile = "initramfs.cpio.zst"
)

// ArchiveFile is the install archive that `bin/runink-image archive` writes to the image directory. The archive is
// not listed in SHA256SUMS. Instead, the server checks that the archive contains the image's kernel and initramfs.
const ArchiveFile = "install.cpio"

// installFile is the name of one file that holds the initramfs followed by the install archive. Serving two files
// would not work on all firmware, because the second must start at an aligned offset. Under BIOS the first file is
// padded accordingly. The kernel's EFI stub adds no padding, so the kernel would not find the second file.
const installFile = "initramfs-install"

// Retention limits for replaced images.
const (
	keepFor    = time.Hour // how long a replaced image is kept after it was last offered to a machine
	keepImages = 4         // in total
)

// Blob is a file of an image, in memory.
type Blob struct {
	Name   string
	Digest string      // SHA-256, hexadecimal
	data   multiBuffer // read-only
}

// Image holds the files that a machine boots.
type Image struct {
	Kernel, Initramfs *Blob
	// Install replaces Initramfs when a machine installs to disk. It is nil if there is no install source, or if the
	// file has not been built yet (see forInstall).
	Install *Blob
}

// imageCache serves the current image in a directory, and recently replaced ones. It is safe for concurrent use.
type imageCache struct {
	dir string
	log *slog.Logger
	now func() time.Time

	// loadMu is held while files are read or concatenated, and while entries is modified. It is acquired before mu,
	// which is only held briefly, so lookups never wait for file I/O.
	loadMu    sync.Mutex
	lastState dirState // state of the directory at the last read

	mu      sync.Mutex
	entries []*cachedImage
}

// cachedImage is an image that clients can request. The first one in imageCache.entries is the current image.
type cachedImage struct {
	Image
	lastUsed        time.Time // when the image was last offered or downloaded
	activeTransfers int       // transfers in progress

	installErr error // why the image cannot be used for installs, or nil
	// installFiles holds the boot medium's files that an install needs in addition to the image, keyed by path. It
	// is nil if the directory is not on a boot medium.
	installFiles map[string][]byte
}

func (k *cachedImage) blobs() []*Blob { return []*Blob{k.Kernel, k.Initramfs, k.Install} }

// dirState identifies the version of an image directory. It changes when any file that we read changes.
type dirState struct{ sums, kernel, initramfs, archive, grub fileState }

// fileState distinguishes a file from its replacement, even if both have the same size and modification time. A
// missing file has the zero value.
type fileState struct {
	inode   uint64
	size    int64
	changed time.Time
}

func statFile(file ...string) (s fileState) {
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

// openImages reads the image in dir.
//
// Errors: NotFound, or Corrupt if a file does not match SHA256SUMS.
func openImages(dir string, log *slog.Logger) (*imageCache, error) {
	i := &imageCache{dir: dir, log: log, now: time.Now}
	if err := i.reload(); err != nil {
		return nil, err
	}
	if _, ok := mediumRoot(dir); ok && i.entries[0].installErr != nil {
		log.Warn("cannot install machines from this medium", "err", i.entries[0].installErr, "hint", errs.HintOf(i.entries[0].installErr))
	}
	return i, nil
}

// reload reads the directory if it has changed since the last read. An incomplete image is reported as an error only
// once. The caller must hold i.loadMu.
func (i *imageCache) reload() error {
	root, isMedium := mediumRoot(i.dir)
	state := dirState{
		sums: statFile(i.dir, sumsFile), kernel: statFile(i.dir, kernelFile), initramfs: statFile(i.dir, initramfsFile),
		archive: statFile(i.dir, ArchiveFile), grub: statFile(root, nodedisk.GRUBDir, sumsFile),
	}
	if state == i.lastState && len(i.entries) > 0 {
		return nil
	}
	i.lastState = state // set before reading, so that a concurrent change causes another read
	img, err := readImage(i.dir)
	if err != nil {
		return err
	}
	entry := &cachedImage{Kernel: i.dedupe(img.Kernel), Initramfs: i.dedupe(img.Initramfs), lastUsed: i.now()}
	if isMedium && state.archive == (fileState{}) {
		entry.installFiles, entry.installErr = readInstallFiles(root)
	} else if entry.Install, entry.installErr = i.loadInstallBlob(entry.Image, filepath.Join(i.dir, ArchiveFile)); entry.installErr == nil {
		entry.Install = i.dedupe(entry.Install)
	}
	i.log.Info("loaded image", "kernel", entry.Kernel.Digest, "initramfs", entry.Initramfs.Digest)
	i.mu.Lock()
	defer i.mu.Unlock()
	i.setCurrent(entry)
	return nil
}

// dedupe returns the cached blob with b's digest, or b if no such blob is cached, so that no file is held in memory
// twice.
func (i *imageCache) dedupe(b *Blob) *Blob {
	for _, entry := range i.entries {
		for _, old := range entry.blobs() {
			if old != nil && old.Digest == b.Digest {
				return old
			}
		}
	}
	return b
}

func imageNotFound(err error) error {
	return errs.E(errs.NotFound, "read image", "%w", err).WithHint("build an image with make metal (or make image for virtual machines), and pass its directory to --image")
}

// readImage reads the kernel and initramfs and verifies them against SHA256SUMS.
func readImage(dir string) (Image, error) {
	const op = "read image"
	var img Image
	sums, err := os.ReadFile(filepath.Join(dir, sumsFile))
	if err != nil {
		return img, imageNotFound(err)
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
			return img, imageNotFound(err)
		}
		b := newBlob(f.name, data)
		if want[f.name] != b.Digest {
			return img, errs.E(errs.Corrupt, op, "%s has sha256 %s, but %s lists %q", f.name, b.Digest, sumsFile, want[f.name]).
				WithHint("rebuild the image")
		}
		if f.name == kernelFile && bytes.HasPrefix(data, []byte("\x1f\x8b")) { // gzip
			return img, errs.E(errs.Invalid, op, "iPXE cannot start an arm64 kernel").WithHint("sign the image with `runink image sign`, and use the resulting directory")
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

// current returns the directory's image, reloading it if it was rebuilt. While the directory holds an incomplete
// image, or another goroutine is reading it, current returns the previous image.
//
// installErr is nil if the image can be used for installs (see forInstall). It is NotFound if the directory has no
// archive and is not on a boot medium, and Conflict if the archive belongs to a different image. If the archive is
// replaced, a machine that has already started to install keeps getting the old archive.
func (i *imageCache) current() (img Image, installErr error) {
	if i.loadMu.TryLock() {
		if err := i.reload(); err != nil {
			i.log.Warn("image directory is incomplete; serving the previous image", "folder", i.dir, "err", err)
		}
		i.loadMu.Unlock()
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	entry := i.entries[0]
	entry.lastUsed = i.now()
	return entry.Image, entry.installErr
}

// archiveError returns an error whose hint is the command that builds the install archive on the boot host.
func (i *imageCache) archiveError(kind errs.Kind, format string, args ...any) error {
	return errs.E(kind, "read install archive", format, args...).WithField(nodecfg.Prefix+"install").
		WithHint("on the boot host: bin/runink-image archive -image %s -out %s", i.dir, filepath.Join(i.dir, ArchiveFile))
}

// loadInstallBlob reads the install archive in file, checks that it belongs to img, and appends it to img's
// initramfs.
func (i *imageCache) loadInstallBlob(img Image, file string) (*Blob, error) {
	archive, err := os.ReadFile(file)
	if err != nil {
		return nil, i.archiveError(errs.NotFound, "%w", err)
	}
	// The archive is not compressed, so it contains both files verbatim.
	if !bytes.Contains(archive, img.Kernel.data[0]) || !bytes.Contains(archive, img.Initramfs.data[0]) {
		return nil, i.archiveError(errs.Conflict, "%s does not match the image in its directory", file)
	}
	return i.appendArchive(img, archive), nil
}

// appendArchive returns a blob that consists of img's initramfs followed by archive.
func (i *imageCache) appendArchive(img Image, archive []byte) *Blob {
	const align = 4 // alignment of a cpio header (Linux, early-userspace/buffer-format)
	initramfs := img.Initramfs.data[0]
	pad := make([]byte, -len(initramfs)&(align-1))
	b := newBlob(installFile, initramfs, pad, archive)
	i.log.Info("loaded install archive", "with", img.Initramfs.Digest, "together", b.Digest)
	return b
}

// setCurrent makes newest the current image. It evicts images that are no longer in use, and images whose files are
// all part of newest.
func (i *imageCache) setCurrent(newest *cachedImage) {
	i.entries = slices.Insert(i.entries, 0, newest)
	retained := i.entries[:1]
	for _, entry := range i.entries[1:] {
		if entry.Kernel == newest.Kernel && entry.Initramfs == newest.Initramfs && (entry.Install == nil || entry.Install == newest.Install) {
			continue
		}
		if entry.activeTransfers > 0 || i.now().Sub(entry.lastUsed) < keepFor && len(retained) < keepImages {
			retained = append(retained, entry)
		}
	}
	clear(i.entries[len(retained):])
	i.entries = retained
}

// open returns the file with the given digest and name. The caller must call done when it has finished reading.
func (i *imageCache) open(digest, name string) (r *io.SectionReader, done func(), ok bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, entry := range i.entries {
		for _, b := range entry.blobs() {
			if b != nil && b.Digest == digest && b.Name == name {
				entry.activeTransfers++
				return io.NewSectionReader(b.data, 0, b.data.size()), func() {
					i.mu.Lock()
					defer i.mu.Unlock()
					entry.activeTransfers--
					entry.lastUsed = i.now()
				}, true
			}
		}
	}
	return nil, nil, false
}
