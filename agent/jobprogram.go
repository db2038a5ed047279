package agent

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"

	"github.com/runink/runink/internal/job"
)

// jobProgram returns the program that jobs get as their first process and as Slurm's commands. The small one beside the
// engine starts faster, but it must be of this release.
func jobProgram(engine string) string {
	if small, ok := besideEngine(engine, job.Program); ok && exec.Command(small, job.ReadsLaunch).Run() == nil {
		return small
	}
	return "/proc/self/exe"
}

// besideEngine returns the path of a program in the engine's folder, and whether it is there and of this release.
func besideEngine(engine, name string) (string, bool) {
	path := filepath.Join(filepath.Dir(engine), name)
	its, err := buildinfo.ReadFile(path)
	own, ok := debug.ReadBuildInfo()
	return path, err == nil && ok && its.Main.Version == own.Main.Version
}

// provideCommand puts one of Slurm's commands into the bin folder of jobTools, in place of what an earlier agent left.
func provideCommand(bin, name, engine string) error {
	path := filepath.Join(bin, name)
	if err := os.RemoveAll(path + ".new"); err != nil {
		return err
	}
	if name == "sbatch" {
		if small, ok := besideEngine(engine, job.Sbatch); ok {
			return copyProgram(small, path)
		}
	}
	if err := os.Symlink("../"+job.InitName, path+".new"); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
