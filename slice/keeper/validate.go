package keeper

import (
	"path"
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/sandbox"
)

// validName reports whether s is safe to use as a path element.
func validName(s string) bool {
	if len(s) == 0 || len(s) > 64 {
		return false
	}
	for i := range len(s) {
		c := s[i]
		alnum := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !alnum && (i == 0 || c != '.' && c != '_' && c != '-') {
			return false
		}
	}
	return true
}

func invalid(field, format string, args ...any) error {
	return errs.E(errs.Invalid, "", format, args...).WithField(field)
}

// validate checks a launch spec and fills in defaults. files is the number of descriptors passed with it.
func (l *LaunchSpec) validate(files int) error {
	for _, n := range []struct{ field, value string }{{"run", l.Run}, {"slice", l.Slice}, {"herd", l.Herd}} {
		if !validName(n.value) {
			return invalid(n.field, "%q must be 1 to 64 letters, digits, '.', '_' or '-', and start with a letter or digit", n.value)
		}
	}
	if want := Key(l.Run, l.Slice, l.Epoch); l.ID != want {
		return invalid("id", "%q must be %q", l.ID, want)
	}
	if l.Kind == "" {
		l.Kind = sandbox.Pipeline
	}
	if !l.Kind.Known() {
		return invalid("kind", "unknown slice kind %q", l.Kind)
	}
	if (l.Host != nil) == l.Kind.IsPipeline() {
		return invalid("host", "must be set for program kinds and omitted for pipeline kinds")
	}
	if l.Host != nil {
		if err := l.Host.Validate(firstFD, firstFD+files); err != nil {
			return invalid("host", "%w", err)
		}
	}
	if (l.GPUs != nil) != l.Kind.IsGPUPipeline() {
		return invalid("gpus", "must be set for the kinds of pipeline with GPUs and omitted for all other kinds")
	}
	if (l.System != "") != l.Kind.HasSystem() || l.System != "" && !filepath.IsAbs(l.System) {
		return invalid("system", "must be an absolute path for the kinds of pipeline with a system and omitted for all other kinds")
	}
	for _, dir := range l.SystemDirs {
		if l.System == "" || !filepath.IsAbs(dir) || dir != filepath.Clean(dir) || dir == "/" {
			return invalid("system_dirs", "%q must be a clean absolute path below /, and requires a system", dir)
		}
	}
	if l.GPUs != nil {
		if err := l.GPUs.Validate(); err != nil {
			return invalid("gpus", "%w", err)
		}
	}
	if !filepath.IsAbs(l.Bundle) {
		return invalid("bundle", "%q must be an absolute path", l.Bundle)
	}
	if len(l.Args) == 0 || path.Clean(l.Args[0]) != l.Args[0] || !strings.HasPrefix(l.Args[0], sandbox.BundleDir+"/") {
		return invalid("args", "the command must be a path in %s", sandbox.BundleDir)
	}
	for _, e := range append(append([]string{}, l.Args...), l.Env...) {
		if strings.IndexByte(e, 0) >= 0 {
			return invalid("args", "%q contains a NUL byte", e)
		}
	}
	for _, e := range l.Env {
		if i := strings.IndexByte(e, '='); i < 1 {
			return invalid("env", "%q is not NAME=value", e)
		}
	}
	if err := l.Limits.validate(); err != nil {
		return err
	}
	if l.Net != nil {
		if !l.Net.Address.Is6() || l.Net.Address.Is4In6() {
			return invalid("net.address", "%s is not an IPv6 address", l.Net.Address)
		}
		if !l.Net.Gateway.Is6() || l.Net.Gateway == l.Net.Address {
			return invalid("net.gateway", "%s must be an IPv6 address other than the slice's own", l.Net.Gateway)
		}
		if n := l.Net.HostIf; !strings.HasPrefix(n, netpol.SlicePrefix) || len(n) > 15 || !validName(n) {
			return invalid("net.host_if", "%q must start with %s and have at most 15 characters", n, netpol.SlicePrefix)
		}
	}
	for name := range l.Secrets {
		if !validName(name) {
			return invalid("secrets", "invalid secret file name %q", name)
		}
	}
	if len(l.Spec) > slicechan.MaxPacket {
		return invalid("spec", "%d bytes exceed the limit of %d", len(l.Spec), slicechan.MaxPacket)
	}
	seen := map[int]bool{}
	for _, e := range l.LocalEdges {
		if seen[e.ID] || e.Peer == l.Slice || !validName(e.Peer) {
			return invalid("local_edges", "edge %d to %q is a duplicate or has an invalid peer", e.ID, e.Peer)
		}
		seen[e.ID] = true
	}
	if files+len(l.LocalEdges) > maxFDs {
		return invalid("local_edges", "%d files and edges exceed the limit of %d", files+len(l.LocalEdges), maxFDs)
	}
	if l.TimeLimit < 0 {
		return invalid("time_limit", "%s is negative", l.TimeLimit)
	}
	return nil
}

func (l *Limits) validate() error {
	if l.Pids == 0 {
		l.Pids = DefaultPids
	}
	if l.TmpBytes == 0 {
		l.TmpBytes = DefaultTmpBytes
	}
	switch {
	case l.MilliCPU <= 0:
		return invalid("limits.milli_cpu", "%d must be positive", l.MilliCPU)
	case l.Memory < MinMemory:
		return invalid("limits.memory", "%d bytes is below the minimum of %d", l.Memory, MinMemory)
	case l.Pids < MinPids:
		return invalid("limits.pids", "%d is below the minimum of %d", l.Pids, MinPids)
	case l.TmpBytes < 4096:
		return invalid("limits.tmp_bytes", "%d bytes is less than one page", l.TmpBytes)
	case l.FileBytes < 0:
		return invalid("limits.file_bytes", "%d is negative", l.FileBytes)
	}
	return nil
}
