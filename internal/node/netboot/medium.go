package netboot

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/u-root/mkuimage/cpio"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodedisk"
)

// mediumRoot returns the root of the boot medium that contains dir. It returns false if dir does not end in
// nodedisk.BootDir.
func mediumRoot(dir string) (string, bool) { return strings.CutSuffix(dir, "/"+nodedisk.BootDir) }

// readInstallFiles reads the medium's install files, as a machine that booted from the medium would. The install
// archive is built only when a machine first needs it, because the archive is as large as the image and most
// machines do not install to disk.
func readInstallFiles(root string) (map[string][]byte, error) {
	parts, err := nodedisk.ReadInstallFiles(os.DirFS(root))
	if err != nil {
		return nil, errs.E(errs.KindOf(err), "read install files", "%w", err).WithField(nodecfg.Prefix + "install").
			WithHint("boot or reinstall the node from media of the version that it runs")
	}
	return parts, nil
}

// forInstall returns img with Install set, building the install archive if necessary. The caller must have checked
// with current that the image can be used for installs.
func (i *imageCache) forInstall(img Image) (Image, error) {
	if img.Install != nil {
		return img, nil
	}
	i.loadMu.Lock()
	defer i.loadMu.Unlock()
	index := slices.IndexFunc(i.entries, func(k *cachedImage) bool { return k.Initramfs == img.Initramfs && k.installFiles != nil })
	if index < 0 {
		return img, i.archiveError(errs.NotFound, "the image was replaced")
	}
	k := i.entries[index]
	if k.Install == nil {
		archive, err := k.buildArchive()
		if err != nil {
			return img, err
		}
		blob := i.dedupe(i.appendArchive(k.Image, archive))
		i.mu.Lock()
		k.Install = blob
		i.mu.Unlock()
	}
	return k.Image, nil
}

// buildArchive builds the same archive as bin/runink-image archive: a cpio archive to append to an initramfs, with
// all the files of the medium that an install needs.
func (k *cachedImage) buildArchive() ([]byte, error) {
	files := maps.Clone(k.installFiles)
	for name, b := range map[string]*Blob{nodedisk.VmlinuzFile: k.Kernel, nodedisk.InitramfsFile: k.Initramfs} {
		files[nodedisk.BootDir+"/"+name] = b.data[0]
	}
	size := 0
	dirs := map[string]bool{}
	for name, data := range files {
		size += len(data) + 512 // allows for the header and file name
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			dirs[dir] = true
		}
	}
	var out bytes.Buffer
	out.Grow(size)
	w := cpio.Newc.Writer(&out)
	var records []cpio.Record
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		records = append(records, cpio.Directory(dir, 0o755)) // sorting puts parents before their children
	}
	for name, content := range mapsx.Sorted(files) {
		records = append(records, cpio.StaticRecord(content, cpio.Info{Name: name, Mode: cpio.S_IFREG | 0o444}))
	}
	for _, r := range append(records, cpio.TrailerRecord) {
		r.NLink = 1
		if err := w.WriteRecord(r); err != nil {
			return nil, errs.E(errs.Internal, "build install archive", "%s: %w", r.Name, err)
		}
	}
	return out.Bytes(), nil
}

// multiBuffer presents several byte slices as one contiguous file, without copying them.
type multiBuffer [][]byte

func (p multiBuffer) size() int64 {
	n := 0
	for _, b := range p {
		n += len(b)
	}
	return int64(n)
}

// ReadAt implements io.ReaderAt.
func (p multiBuffer) ReadAt(b []byte, offset int64) (n int, err error) {
	if offset < 0 {
		return 0, errors.New("negative offset")
	}
	for _, buf := range p {
		if offset >= int64(len(buf)) {
			offset -= int64(len(buf))
			continue
		}
		n += copy(b[n:], buf[offset:])
		if n == len(b) {
			return n, nil
		}
		offset = 0
	}
	return n, io.EOF
}
