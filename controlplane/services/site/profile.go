package site

import (
	"fmt"
	"path"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slurm/job"
)

// reservedDirs returns the directories that a job has of its own, or that belong to the node.
func reservedDirs() []string {
	return []string{"/bundle", "/proc", "/sys", "/tmp", "/var/tmp", "/dev/shm", "/dev/pts", nodecfg.RunDir, nodecfg.StateDir, path.Dir(job.Socket)}
}

// checkHostProfile validates a partition's profile, and cleans its paths.
func checkHostProfile(tx *barn.Tx, p *v1.Partition) error {
	profile, op := p.HostProfile, "put partition "+p.Name
	if profile == nil {
		return nil
	}
	for i, pattern := range profile.Devices {
		pattern = path.Clean(pattern)
		if _, err := path.Match(pattern, ""); err != nil || !strings.HasPrefix(pattern, "/dev/") || strings.ContainsRune(pattern, 0) {
			return errs.E(errs.Invalid, op, "%q is not a pattern of device files", profile.Devices[i]).WithField("devices").WithHint("use a form such as /dev/cxi*")
		}
		if device := job.ReservedDevice(pattern); device != "" {
			return errs.E(errs.Invalid, op, "%s includes %s, which no job may use", pattern, device).WithField("devices").
				WithHint("list only the devices of the fabric or the storage")
		}
		profile.Devices[i] = pattern
	}
	for i, socket := range profile.Sockets {
		if socket = path.Clean(socket); strings.HasPrefix(socket+"/", "/var/run/") {
			socket = strings.TrimPrefix(socket, "/var")
		}
		overlaps := func(dir string) bool {
			return strings.HasPrefix(socket+"/", dir+"/") || strings.HasPrefix(dir, socket+"/")
		}
		if socket == "/" || strings.ContainsRune(socket, 0) || slices.ContainsFunc(reservedDirs(), overlaps) {
			return errs.E(errs.Invalid, op, "%q overlaps a directory that belongs to the job or to Runink", socket).WithField("sockets").
				WithHint("list the socket of one daemon, or its directory, such as /run/munge")
		}
		profile.Sockets[i] = socket
	}
	tx.Audit(map[string]string{"host profile of " + p.Name: fmt.Sprintf("devices %q, sockets %q", profile.Devices, profile.Sockets)})
	return nil
}
