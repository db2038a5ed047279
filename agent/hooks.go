package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/internal/system"
	"github.com/runink/runink/slice/volume"
)

// maxReason is how many bytes of a hook's output say why it has failed.
const maxReason = 200

// hook is an operator's program that runs as root.
type hook struct {
	system string // the folder of the system that it is in; empty: the host
	file   string
	group  string // the cgroup for a hook of a system; empty: the agent's
}

// hook returns the program of a system, or that of the host if root is empty.
func (a *Agent) hook(root, name string) hook {
	if root == "" {
		return hook{file: filepath.Join(a.cfg.Settings, name)}
	}
	return hook{root, filepath.Join(system.HookDir, name), a.cfg.HookGroup}
}

func (h hook) path() string { return h.system + h.file }

func (h hook) exists() bool {
	_, err := os.Lstat(h.path())
	return !errors.Is(err, fs.ErrNotExist)
}

// timeoutSuffix makes the name of the file that replaces a hook's time limit.
const timeoutSuffix = ".timeout"

// limit returns how long the program may run.
func (h hook) limit(usual time.Duration) (time.Duration, error) {
	text, err := os.ReadFile(h.path() + timeoutSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return usual, nil
	} else if err != nil {
		return 0, err
	}
	limit, err := time.ParseDuration(strings.TrimSpace(string(text)))
	if err != nil || limit <= 0 {
		return 0, fmt.Errorf("%s has no time limit; write one such as 90s or 10m", h.file+timeoutSuffix)
	}
	return limit, nil
}

// start runs the program until ctx ends. The channel gets its result. That may be never, because a program that waits for a
// dead disk survives its kill.
func (h hook) start(ctx context.Context, env []string) <-chan error {
	var out firstBytes
	cmd := exec.CommandContext(ctx, h.file)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	run := cmd.Run
	if cmd.Env = append(os.Environ(), env...); h.system != "" {
		cmd.Env = append([]string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}, env...)
		run = func() error { return volume.RunInSystem(h.system, h.group, cmd) }
	}
	done := make(chan error, 1)
	go func() {
		err := run()
		if err == nil || errors.Is(err, exec.ErrWaitDelay) {
			done <- nil
			return
		}
		words := strings.FieldsFunc(strings.ToValidUTF8(string(out), ""), func(r rune) bool { return r <= ' ' })
		done <- errors.New(cmp.Or(strings.Join(words, " "), err.Error()))
	}()
	return done
}

func tooLate(limit time.Duration) error { return fmt.Errorf("it did not finish within %s", limit) }

// firstBytes keeps the beginning of an output.
type firstBytes []byte

func (b *firstBytes) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), maxReason-len(*b))]...)
	return len(p), nil
}
