package processes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// Build builds the binaries of the release at commit, or of the working tree if commit is "". If adjustableClock is
// set, tests can shift the clock of the resulting runink binary. Builds of past releases are cached under
// build/releases in the checkout.
func Build(ctx context.Context, commit string, adjustableClock bool) (namespaces.Program, error) {
	root, err := output(ctx, "", "go", "list", "-m", "-f", "{{.Dir}}", "github.com/runink/runink")
	if err != nil {
		return "", err
	}
	b := build{sourceDir: root, outDir: filepath.Join(root, "bin")}
	if commit != "" {
		b.outDir = filepath.Join(root, "build", "releases", commit)
	}
	if adjustableClock {
		b.outDir = filepath.Join(root, "build", "releases", cmp.Or(commit, "present")+"-clock")
	}
	program := namespaces.Program(filepath.Join(b.outDir, "runink"))
	if commit != "" {
		if _, err := os.Stat(string(program)); err == nil {
			return program, nil
		}
	}
	tmp, err := os.MkdirTemp("", "release-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	if adjustableClock {
		goroot, err := output(ctx, root, "go", "env", "GOROOT")
		if err != nil {
			return "", err
		}
		if b.overlay, err = namespaces.Overlay(goroot, tmp); err != nil {
			return "", err
		}
	}
	if commit != "" {
		b.sourceDir = filepath.Join(tmp, "tree")
		if err := released.ExtractSource(ctx, commit, b.sourceDir); err != nil {
			return "", err
		}
	}
	return program, b.run(ctx)
}

// fetchReleases downloads the Go modules that past releases need, because the tests' network namespace has no
// external network.
func fetchReleases() error {
	ctx := context.Background()
	for _, commit := range released.Commits {
		tmp, err := os.MkdirTemp("", "release-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(tmp)
		if err := released.ExtractSource(ctx, commit, filepath.Join(tmp, "tree"), "go.mod", "go.sum", "sdk"); err != nil {
			return err
		}
		if _, err := output(ctx, filepath.Join(tmp, "tree"), "go", "mod", "download"); err != nil {
			return err
		}
	}
	return nil
}

type build struct{ sourceDir, outDir, overlay string }

func (b build) run(ctx context.Context) error {
	// Build runink last, because Build treats its existence as proof that the cached build is complete.
	for _, name := range []string{"runink-engine", "runink-engine-net", "runink-job", "runink-sbatch", "runink"} {
		if _, err := os.Stat(filepath.Join(b.sourceDir, "cmd", name)); errors.Is(err, os.ErrNotExist) {
			continue // this release does not have the binary yet
		}
		args := []string{"build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w -buildid=", "-o", filepath.Join(b.outDir, name)}
		if b.overlay != "" && name == "runink" {
			args = append(args, "-overlay", b.overlay)
		}
		if _, err := output(ctx, b.sourceDir, "go", append(args, "./cmd/"+name)...); err != nil {
			return err
		}
	}
	return nil
}

func output(ctx context.Context, dir, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, exit.Stderr)
	}
	return strings.TrimSpace(string(out)), err
}
