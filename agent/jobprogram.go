package agent

import (
	"debug/buildinfo"
	"path/filepath"
	"runtime/debug"

	"github.com/runink/runink/internal/job"
)

// jobProgram returns the program that jobs get as their first process and as Slurm's commands. The small one beside the
// engine starts faster, but it must be of this release, and an upgrade of the node does not replace it.
func jobProgram(engine string) string {
	small := filepath.Join(filepath.Dir(engine), job.Program)
	its, err := buildinfo.ReadFile(small)
	if own, ok := debug.ReadBuildInfo(); err == nil && ok && its.Main.Version == own.Main.Version {
		return small
	}
	return "/proc/self/exe"
}
