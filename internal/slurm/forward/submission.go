package forward

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// routeSubmission sends a job to the system that has its partition.
func (v *Invocation) routeSubmission(ctx context.Context) (route, error) {
	partitions := notation.SplitList(cmp.Or(v.line.Text("partition"), v.foreignQueue))
	own := v.settings.OwnsDefaultPartition
	if len(partitions) > 0 {
		own = v.isOwnPartition(partitions[0])
	}
	if err := checkDependencies(v.line.Text("dependency"), own); err != nil {
		return route{}, err
	}
	if err := v.checkSingleton(ctx, own); err != nil {
		return route{}, err
	}
	usable := slicesx.Without(partitions, func(name string) bool { return v.isOwnPartition(name) != own })
	if len(usable) < len(partitions) {
		v.Notice("a job cannot wait in both Slurm and Runink, so it waits only in %s", strings.Join(usable, ","))
	}
	if len(usable) < len(partitions) || own && len(usable) > 0 && !v.line.Has("partition") {
		v.Args = v.withOption(v.Args, "--partition="+strings.Join(usable, ","))
	}
	if own {
		return v.toRunink(), nil
	}
	return v.toSlurm(), nil
}

func (v *Invocation) isOwnPartition(name string) bool {
	return slices.Contains(v.settings.OwnPartitions, name)
}

// withOption returns args with an option after the user's, so that it takes precedence.
func (v *Invocation) withOption(args []string, option string) []string {
	at := v.Scan(v.Command.Options, args).Program
	if end := slices.Index(args[:at], "--"); end >= 0 {
		at = end
	}
	return slices.Insert(slices.Clone(args), at, option)
}

func systemName(own bool) string {
	if own {
		return "Runink"
	}
	return "Slurm"
}

// checkDependencies rejects a dependency on a job of the other system. Slurm could take its unknown ID for a job that
// has ended, and start the dependent job too early.
func checkDependencies(text string, own bool) error {
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(",?:", r) }) {
		reference, _, _ := strings.Cut(word, "+")
		id, _, _ := strings.Cut(reference, "_")
		if id != "" && strings.Trim(id, cmdline.Digits) == "" && isOwnJob(id) != own {
			return crossingError(id, own)
		}
	}
	return nil
}

func crossingError(id string, own bool) error {
	const format = "job %s belongs to %s and this job to %s, and a dependency cannot cross the two systems"
	return errs.E(errs.Invalid, "Job dependency problem", format, id, systemName(!own), systemName(own)).
		WithHint("use a partition of the same system, or submit this job without the dependency once job %s has ended", id)
}

// checkSingleton rejects a singleton job if the user has a job of the same name in the other system.
func (v *Invocation) checkSingleton(ctx context.Context, own bool) error {
	if !strings.Contains(strings.ToLower(v.line.Text("dependency")), "singleton") {
		return nil
	}
	self, err := exec.LookPath(os.Args[0])
	if err != nil {
		return errs.Wrap("find squeue", err)
	}
	// The squeue beside this command lists both systems.
	squeue := exec.CommandContext(ctx, filepath.Join(filepath.Dir(self), "squeue"), "--noheader", "--format=%A", "--user="+fmt.Sprint(os.Geteuid()), "--name="+v.jobName())
	squeue.Env = slicesx.Without(v.Env, func(entry string) bool { return strings.HasPrefix(entry, "SQUEUE_") })
	squeue.Stderr = v.Stderr
	out, err := squeue.Output()
	if err != nil {
		return errs.E(errs.Unavailable, "Job dependency problem", "singleton needs the jobs of both Slurm and Runink, and squeue has failed: %w", err).
			WithHint("submit the job again when both systems answer")
	}
	for id := range strings.FieldsSeq(string(out)) {
		if isOwnJob(id) != own {
			return crossingError(id, own)
		}
	}
	return nil
}

func (v *Invocation) jobName() string {
	name := v.Name
	if v.line.Has("wrap") {
		name = "wrap"
	} else if v.line.Program < len(v.Args) {
		name = filepath.Base(v.Args[v.line.Program])
	}
	return cmp.Or(v.line.Text("job-name"), name)
}

// readDirectives adds the options in the script of sbatch. If the script is missing or malformed, the sbatch that gets
// the job reports that.
func (v *Invocation) readDirectives() error {
	if v.line.Has("wrap") {
		return nil
	}
	script, err := v.readScript()
	if err != nil {
		return errs.Wrap("read the batch script", err)
	}
	text := strings.ReplaceAll(string(script), "\r", "")
	if err := v.line.AddDirectives(text); err != nil || v.line.Has("ignore-pbs") {
		return err
	}
	v.foreignQueue = foreignQueue(text)
	return nil
}

// foreignQueue returns the queue in a script's #PBS or #BSUB lines, which Slurm takes for the partition.
func foreignQueue(script string) (queue string) {
	for line := range strings.Lines(script) {
		words := strings.Fields(line)
		if len(words) > 0 && words[0][0] != '#' {
			break
		}
		if at := slices.Index(words, "-q"); at > 0 && at+1 < len(words) && (words[0] == "#PBS" || words[0] == "#BSUB") {
			queue = words[at+1]
		}
	}
	return queue
}

// maxScript is Slurm's upper limit for max_script_size.
const maxScript = 512 << 20

// readScript returns the script, and leaves it readable for the next reader even if it comes from a pipe.
func (v *Invocation) readScript() ([]byte, error) {
	if v.line.Program == len(v.Args) {
		return v.readStdin()
	}
	path := v.Args[v.line.Program]
	if _, err := os.Stat(path); err != nil {
		if path, err = exec.LookPath(path); err != nil {
			return nil, nil
		}
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	script, err := io.ReadAll(io.LimitReader(f, maxScript+1))
	if err != nil || info.Mode().IsRegular() {
		return script, err
	}
	fd, err := memoryFile(script)
	v.Args[v.line.Program] = fmt.Sprint("/dev/fd/", fd)
	return script, err
}

func (v *Invocation) readStdin() ([]byte, error) {
	script, err := io.ReadAll(io.LimitReader(v.Stdin, maxScript+1))
	if err != nil {
		return nil, err
	}
	v.Stdin = bytes.NewReader(script)
	v.usedStdin = script
	return script, nil
}

// memoryFile returns a descriptor that has the given contents, and that stays open in Slurm's command.
func memoryFile(contents []byte) (int, error) {
	fd, err := unix.MemfdCreate("script", 0)
	if err != nil {
		return 0, err
	}
	for offset := 0; offset < len(contents); {
		n, err := unix.Pwrite(fd, contents[offset:], int64(offset))
		if err != nil {
			return 0, err
		}
		offset += n
	}
	return fd, nil
}
