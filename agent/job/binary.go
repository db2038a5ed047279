package job

import (
	"debug/buildinfo"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"sync"

	"github.com/runink/runink/internal/slurm/job"
)

// jobBinary returns the binary that serves as a job's init process and as its Slurm commands. It prefers the small
// binary next to the engine, because the small binary starts faster. The small binary is used only if it is from
// this release.
func jobBinary(engine string) string {
	if smallBinary, ok := siblingBinary(engine, job.Program); ok && exec.Command(smallBinary, job.LaunchProbeArg).Run() == nil {
		return smallBinary
	}
	return "/proc/self/exe"
}

// siblingBinary returns the path of a binary in the engine's directory, and reports whether it exists and is from
// this release.
func siblingBinary(engine, name string) (string, bool) {
	path := filepath.Join(filepath.Dir(engine), name)
	info, err := buildinfo.ReadFile(path)
	agentInfo, ok := debug.ReadBuildInfo()
	return path, err == nil && ok && info.Main.Version == agentInfo.Main.Version
}

// installCommand installs a Slurm command in the bin directory of jobTools, replacing any copy left by a previous
// agent.
func installCommand(bin, name, engine string) error {
	path := filepath.Join(bin, name)
	if err := os.RemoveAll(path + ".new"); err != nil {
		return err
	}
	if name == "sbatch" {
		if smallBinary, ok := siblingBinary(engine, job.Sbatch); ok {
			return copyBinary(smallBinary, path)
		}
	}
	if err := os.Symlink("../"+job.InitName, path+".new"); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// jobTools manages the directory that jobs see as /bundle. The directory holds a copy of jobBinary, which is
// available under each command name.
type jobTools struct {
	mu    sync.Mutex
	ready bool
}

// ensureDir returns the directory, and populates it when this agent starts its first job. The directory is updated in
// place, so running jobs also see the new copy.
func (j *jobTools) ensureDir(agentDir, engine string) (string, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	dir := filepath.Join(agentDir, "job-tools")
	if j.ready {
		return dir, nil
	}
	if err := errors.Join(mkdirPublic(dir), mkdirPublic(filepath.Join(dir, "bin")), copyBinary(jobBinary(engine), filepath.Join(dir, job.InitName))); err != nil {
		return "", err
	}
	for _, name := range job.Commands() {
		if err := installCommand(filepath.Join(dir, "bin"), name, engine); err != nil {
			return "", err
		}
	}
	if err := os.Symlink(job.InitName, filepath.Join(dir, job.SSHServerName)); err != nil && !errors.Is(err, os.ErrExist) {
		return "", err
	}
	j.ready = true
	return dir, nil
}

// mkdirPublic creates a directory that every user can read, regardless of the umask.
func mkdirPublic(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

func copyBinary(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to + ".new")
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err := errors.Join(err, out.Chmod(0o755), out.Close()); err != nil {
		return err
	}
	return os.Rename(out.Name(), to)
}
