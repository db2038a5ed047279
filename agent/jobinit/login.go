package jobinit

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/runink/runink/internal/job/plain"
)

const loginTime = 20 * time.Second

// loginVariables returns what the user's login files export, if the job asks for that. It is called before any other child
// is started.
func (e environment) loginVariables() ([][]byte, error) {
	if !slices.ContainsFunc(e.Script.Env, func(v []byte) bool { return string(v) == plain.LoginVariable+"=1" }) {
		return nil, nil
	}
	// A pipe would stay open in whatever the login files leave running.
	out, err := os.CreateTemp("/dev/shm", "")
	if err != nil {
		return nil, err
	}
	defer out.Close()
	shell := "/bin/bash"
	if _, err := os.Stat(shell); err != nil {
		shell = "/bin/sh"
	}
	ctx, cancel := context.WithTimeout(context.Background(), loginTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, shell, "-lc", "exec /usr/bin/env -0 >&9")
	cmd.Env, cmd.ExtraFiles = e.entering().list(), append(make([]*os.File, 6), out)
	if err := errors.Join(os.Remove(out.Name()), cmd.Run()); err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.NewSectionReader(out, 0, 1<<20))
	return bytes.Split(text, []byte{0}), err
}
