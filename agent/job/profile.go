package job

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/sandbox"
)

// applyHostProfile gives a job what its partition's host profile allows.
func (t *Job) applyHostProfile(profile *apiv1.HostProfile, ls *keeper.LaunchSpec) error {
	h := ls.Host
	ls.Kind, h.Compatible = sandbox.GPUProgram, true
	// A pattern must not give a job the GPUs that the scheduler assigns to other jobs.
	devices, err := profileDevices(profile.Devices, t.runner.deps.GPUs.AllDevices())
	if err != nil {
		return err
	}
	for _, device := range devices {
		if keeper.OnAppliance() { // On an ordinary host, udev sets the permissions.
			if err := os.Chmod(device, 0o666); err != nil {
				return err
			}
		}
		h.Devices = slicesx.AppendNew(h.Devices, device)
	}
	for _, path := range profile.Sockets {
		switch info, err := os.Stat(path); {
		case err != nil:
			return fmt.Errorf("a socket of the partition's host profile is missing: %w; start its daemon", err)
		case info.IsDir():
			h.Mounts = append(h.Mounts, sandbox.Mount{Path: path, ReadOnly: true})
		case info.Mode().Type() == fs.ModeSocket:
			h.Sockets = append(h.Sockets, path)
		default:
			return fmt.Errorf("%s, of the partition's host profile, is neither a socket nor a directory", path)
		}
	}
	return nil
}

// profileDevices returns the character devices at and below the paths that match the patterns, except the excluded
// ones. Block devices are never included, because they bypass the permissions of files.
func profileDevices(patterns, excluded []string) (devices []string, err error) {
	for _, pattern := range patterns {
		matches, err := filepath.Glob(pattern)
		if err != nil {
			return nil, fmt.Errorf("device pattern %s: %w", pattern, err)
		}
		found := false
		visit := func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type()&fs.ModeCharDevice != 0 {
				if job.ReservedDevice(path) != "" {
					return fmt.Errorf("%s, which the partition's host profile lists, includes %s, which no job may use", pattern, path)
				}
				found = true
				if !slices.Contains(excluded, path) {
					devices = append(devices, path)
				}
			}
			return err
		}
		for _, match := range matches {
			if err := filepath.WalkDir(match, visit); err != nil {
				return nil, err
			}
		}
		if !found {
			return nil, fmt.Errorf("no character device matches %s, which the partition's host profile lists; load its driver", pattern)
		}
	}
	return devices, nil
}
