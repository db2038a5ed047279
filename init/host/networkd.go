package host

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

const networkd = "systemd-networkd.service"

// unmanaged comes before a host's own files. Many hosts have one for all Ethernet links, and systemd-networkd would then
// remove the addresses and routes of slices.
const unmanaged = `# Written by "runink join"; "runink leave" removes it.
[Match]
Name=rk-* wg-runink

[Link]
Unmanaged=yes
`

func (s Systemd) networkFile() string {
	return filepath.Join(filepath.Dir(s.Dir), "network", "00-runink.network")
}

// spareLinks tells systemd-networkd to leave the node's links alone. It does nothing on a host without its folder.
func (s Systemd) spareLinks(ctx context.Context) (did []string, err error) {
	file := s.networkFile()
	if _, err := os.Stat(filepath.Dir(file)); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if old, err := os.ReadFile(file); err == nil && string(old) == unmanaged {
		return nil, nil
	}
	if err := fsx.WriteFileAtomic(file, []byte(unmanaged), 0o644); err != nil {
		return nil, errs.E(errs.Unavailable, "install units", "%w", err)
	}
	did = []string{"wrote " + file}
	// A reload needs D-Bus. A restart may interrupt the host's network, so that is the operator's decision.
	if s.Run(ctx, "--quiet", "is-active", networkd) == nil && s.Run(ctx, "reload", networkd) != nil {
		did = append(did, "systemd-networkd has not read that file, and may cut the links of slices until you type: systemctl restart "+networkd)
	}
	return did, nil
}

func (s Systemd) removeNetworkFile() (did []string, err error) {
	switch err := os.Remove(s.networkFile()); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, errs.E(errs.Unavailable, "remove units", "%w", err)
	}
	return []string{"removed " + s.networkFile()}, nil
}
