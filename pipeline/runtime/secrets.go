package runtime

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// secretsVariable is the environment variable that tells a slice and its child processes which directory contains
// the secret files.
const secretsVariable = "RUNINK_SECRETS"

// readSecrets reads a JSON object that maps secret paths to base64 values. `runink run --local` writes this object
// to a pipe, because other processes could read it from a command line or an environment variable.
func readSecrets(r io.Reader) (map[string][]byte, error) {
	values := map[string][]byte{}
	if err := json.NewDecoder(r).Decode(&values); err != nil {
		return nil, errs.E(errs.Invalid, "read secrets", "%w", err)
	}
	return values, nil
}

// localSecrets holds the secrets of a local run.
type localSecrets struct {
	values map[string]string // by path
	files  map[string]string
	dir    string // directory of the files; empty if there are none
}

// deliverSecrets exposes the secrets of a local run as environment variables of this process and as files. In a
// cluster, the agent and the keeper do this. The files have mode 0400 and are in a directory with mode 0700, on a
// tmpfs if one is available. If a required secret is missing, deliverSecrets changes nothing.
func deliverSecrets(p *plan.Plan, values map[string][]byte) (s *localSecrets, err error) {
	const op = "deliver secrets"
	s = &localSecrets{values: map[string]string{}, files: map[string]string{}}
	all := p.AllSecrets()
	for _, x := range all {
		v, ok := values[x.Path]
		switch {
		case !ok && !x.Auth:
			return nil, errs.E(errs.NotFound, op, "secret %q has no value", x.Path).At(x.Pos.Place()).
				WithHint("pass it with runink run --local --secret %s=@FILE", x.Path)
		case x.Env != "" && bytes.IndexByte(v, 0) >= 0:
			return nil, errs.E(errs.Invalid, op, "secret %q contains a NUL byte, so it cannot be stored in environment variable %s", x.Path, x.Env).
				At(x.Pos.Place()).WithHint("write as=\"file\"")
		}
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.remove())
		}
	}()
	for _, x := range all {
		v, ok := values[x.Path]
		if !ok {
			continue
		}
		s.values[x.Path] = string(v)
		if x.Env != "" {
			if err := os.Setenv(x.Env, string(v)); err != nil {
				return nil, errs.E(errs.Internal, op, "cannot set environment variable %s: %w", x.Env, err)
			}
		}
		if x.File != "" {
			if err := s.writeFile(x, v); err != nil {
				return nil, errs.E(errs.Internal, op, "cannot write the file for secret %q: %w", x.Path, err)
			}
		}
	}
	return s, nil
}

func (s *localSecrets) writeFile(x plan.Secret, value []byte) error {
	if s.dir == "" {
		dir, err := os.MkdirTemp(tmpfsDir(), secretsDirPrefix(os.Getpid())+"*")
		if err != nil {
			return err
		}
		s.dir = dir
		if err := os.Setenv(secretsVariable, dir); err != nil {
			return err
		}
	}
	path := filepath.Join(s.dir, x.File)
	if s.files[x.Path] == path {
		return nil
	}
	if err := os.WriteFile(path, value, 0o400); err != nil {
		return err
	}
	s.files[x.Path] = path
	return nil
}

// remove deletes the secret files.
func (s *localSecrets) remove() error {
	if s.dir == "" {
		return nil
	}
	return os.RemoveAll(s.dir)
}

func secretsDirPrefix(pid int) string { return fmt.Sprintf("runink-secrets-%d-", pid) }

// ClearSecrets deletes the secret files of a process that exited before it could delete them itself.
func ClearSecrets(pid int) error {
	dir := cmp.Or(tmpfsDir(), os.TempDir())
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), secretsDirPrefix(pid)) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// tmpfsDir returns a writable directory on a tmpfs, or "" to select the default temporary directory.
func tmpfsDir() string {
	for _, dir := range []string{os.Getenv("XDG_RUNTIME_DIR"), "/dev/shm"} {
		var fs unix.Statfs_t
		if dir != "" && unix.Statfs(dir, &fs) == nil && fs.Type == unix.TMPFS_MAGIC && unix.Access(dir, unix.W_OK) == nil {
			return dir
		}
	}
	return ""
}
