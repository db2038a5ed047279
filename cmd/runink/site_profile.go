package main

import (
	"github.com/spf13/pflag"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// hostProfileFlags adds the flags of a partition's host profile. The result returns the profile, or nil for none.
func hostProfileFlags(f *pflag.FlagSet) func() (*v1.HostProfile, error) {
	profile := &v1.HostProfile{}
	enabled := f.Bool("host-profile", false, "let jobs make any ioctl call and see the host's later mounts, as Lustre and automounters require")
	f.StringSliceVar(&profile.Devices, "devices", nil, "`PATTERNS` of device files for jobs, such as /dev/cxi*; implies --host-profile")
	f.StringSliceVar(&profile.Sockets, "sockets", nil, "`PATHS` of the host's Unix sockets for jobs, or of their directories; implies --host-profile")
	return func() (*v1.HostProfile, error) {
		implied := len(profile.Devices)+len(profile.Sockets) > 0
		switch {
		case implied && f.Changed("host-profile") && !*enabled:
			return nil, errs.E(errs.Invalid, "", "--devices and --sockets need a host profile").WithField("--host-profile").WithHint("omit --host-profile=false")
		case implied || *enabled:
			return profile, nil
		}
		return nil, nil
	}
}
