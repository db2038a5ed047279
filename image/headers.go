package image

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/arch"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// headersOf returns the packages that compile modules for a kernel: its own headers, the common ones, and the tools.
func headersOf(kernel Lock) ([]Lock, error) {
	all, err := parseLocks("headers.lock", headersLock)
	// The tools run on this machine.
	all = slices.DeleteFunc(all, func(l Lock) bool { return strings.HasPrefix(l.Package, "linux-kbuild-") && l.arch() != arch.Own() })
	release := strings.TrimPrefix(kernel.Package, "linux-image-")
	series, _, _ := strings.Cut(release, "-")
	var needed []Lock
	for _, name := range []string{"linux-headers-" + release, "linux-headers-" + series + "-common", "linux-kbuild-" + series} {
		if at := slices.IndexFunc(all, func(l Lock) bool { return l.Package == name && l.Version == kernel.Version }); at >= 0 {
			needed = append(needed, all[at])
		} else if err == nil {
			err = errs.E(errs.NotFound, "find the kernel's headers", "%s %s is not in image/headers.lock", name, kernel.Version).
				WithHint("use the runink of the image's release, or add the package there")
		}
	}
	return needed, err
}

// FetchHeaders puts the packages with a kernel's headers into the cache, and returns their files. Debian drops them with the
// next kernel, so they are fetched when an image is built.
func FetchHeaders(ctx context.Context, kernel Lock, cache string) (debs []string, err error) {
	locks, err := headersOf(kernel)
	for _, l := range locks {
		if err == nil {
			var deb string
			deb, err = fetchDeb(ctx, l, cache)
			debs = append(debs, deb)
		}
	}
	return debs, err
}

// headers returns what an installed kernel has as /lib/modules/RELEASE/build and as source beside it.
func (k *Kernel) headers(ctx context.Context, cache string) (build, source string, err error) {
	debs, err := FetchHeaders(ctx, k.Lock, cache)
	if err != nil {
		return "", "", err
	}
	dir, err := extract(ctx, cache, "headers", debs)
	if err != nil {
		return "", "", err
	}
	series, _, _ := strings.Cut(k.Release, "-")
	build, source = dir+"/usr/src/linux-headers-"+k.Release, dir+"/usr/src/linux-headers-"+series+"-common"
	// With vmlinux, the build would need pahole for debugging information. Debian's Makefile names /usr/src.
	if err := os.RemoveAll(build + "/vmlinux"); err != nil {
		return "", "", err
	}
	return build, source, fsx.WriteFileAtomic(build+"/Makefile", []byte("include $(realpath $(dir $(lastword $(MAKEFILE_LIST)))../"+filepath.Base(source)+")/Makefile\n"), 0o644)
}
