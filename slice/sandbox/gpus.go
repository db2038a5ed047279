package sandbox

import (
	"errors"
	"io/fs"
	"os"
	"slices"
)

// GPUs are the files by which the slice of a pipeline uses its GPUs. They appear as the fields of Host with the same names do.
type GPUs struct {
	Devices   []string `json:"devices"`
	Libraries []string `json:"libraries,omitempty"`
}

// Validate refuses paths that are not plain.
func (g *GPUs) Validate() error {
	if len(g.Devices) == 0 {
		return errors.New("there is no device file")
	}
	return plainPaths(slices.Concat(g.Devices, g.Libraries))
}

// gpuMounts takes from the host what a slice without a Host gets with its GPUs.
func (b *builder) gpuMounts() (mounts []placed) {
	g := b.s.GPUs
	if g == nil {
		return nil
	}
	for _, dir := range sysFolders(g.Devices) {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			mounts = append(mounts, b.folder(Mount{Path: dir, ReadOnly: true}))
		}
	}
	return append(mounts, b.hostFiles(g.Devices, g.Libraries)...)
}
