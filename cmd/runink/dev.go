package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/init/devnode"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// devFlags holds the flags of `runink dev`.
type devFlags struct {
	keepDir, engine, outputs string
	once                     bool
	timeout                  time.Duration
}

func newDevCmd() *cobra.Command {
	var f devFlags
	c := &cobra.Command{
		Use:   "dev [FILE.dsl]",
		Short: "Run a single-node development cluster on this machine",
		Long: `Start a single-node cluster on this machine and print how to use it from another terminal. Ctrl-C stops
the cluster and removes its data. With --keep DIR the data is kept, and the next start with the same
directory resumes the same cluster.

The cluster's processes run in their own namespaces, and its API listens on a loopback port. Creating the
namespaces works as root and, on most distributions, as an unprivileged user. The command lists what it
cannot enforce on this machine, such as CPU and memory limits for an unprivileged user.

The cluster also accepts batch jobs. Jobs can access your home directory and the current directory, and
run as the user who started the cluster, with or without sudo. With --keep, these directories, the user
and the partition are configured only on the first start, so your later changes to them persist.

With FILE.dsl, run that pipeline as soon as the cluster is ready. Add --once to exit when it finishes.`,
		Example: `  runink dev
  runink dev --keep ~/runink-dev
  runink dev --once --outputs out sales.dsl`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 1 {
				return badUsage(c, "expected at most one pipeline, got %d", len(args))
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			file := ""
			if len(args) > 0 {
				file = args[0]
			}
			return runDev(c, file, f)
		},
	}
	fl := c.Flags()
	fl.StringVar(&f.keepDir, "keep", "", "`DIR` in which to keep the cluster's data and logs (default: a temporary directory)")
	fl.BoolVar(&f.once, "once", false, "exit with the pipeline's result, or as soon as the cluster is ready if there is no pipeline")
	fl.StringVar(&f.outputs, "outputs", "", "`DIR` for the pipeline's outputs, each named after its sink")
	fl.DurationVar(&f.timeout, "timeout", 0, "time limit for startup and the pipeline (default: no limit)")
	fl.StringVar(&f.engine, "engine", "", "engine `FILE` for built-in steps, with FILE-net next to it (default: the engine installed with runink)")
	return c
}

// newDevNodeCmd returns the hidden command that runs as the first process of the `runink dev` node.
func newDevNodeCmd() *cobra.Command {
	return &cobra.Command{
		Use: devnode.Command + " CONFIG", Short: "Run the node for `runink dev` (internal)", Hidden: true, Args: exactArgs(1, "CONFIG"),
		Run: func(c *cobra.Command, args []string) { os.Exit(devnode.Main(c.Context(), args[0])) },
	}
}

// runDev validates the flags and the pipeline before it starts anything, and then runs the cluster.
func runDev(c *cobra.Command, file string, f devFlags) (err error) {
	const op = "dev"
	if f.outputs != "" && file == "" {
		return errs.E(errs.Invalid, op, "this flag requires a pipeline").WithField("--outputs").WithHint("runink dev --outputs DIR FILE.dsl")
	}
	if f.timeout < 0 {
		return errs.E(errs.Invalid, op, "%s is negative", f.timeout).WithField("--timeout").WithHint("use a duration such as 5m")
	}
	binary, err := os.Executable()
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	if f.engine == "" {
		f.engine = release.EngineOf(binary)
	}
	if f.engine, err = filepath.Abs(f.engine); err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("--engine")
	}
	for _, engine := range []string{f.engine, nodecfg.NetEngine(f.engine)} {
		if _, err := os.Stat(engine); err != nil {
			return errs.E(errs.NotFound, op, "cannot find the engine for built-in steps: %w", err).WithField("--engine").
				WithHint("install all Runink binaries from a package, or with `go install github.com/runink/runink/cmd/...@latest`")
		}
	}
	herd := devHerd
	if file != "" {
		if herd, err = herdOfFile(c, file); err != nil {
			return err
		}
	}
	dir, err := openDevDir(f.keepDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.close()) }()
	d := &devCluster{c: c, dir: dir, binary: binary, engine: f.engine}
	return d.run(file, herd, f)
}

// herdOfFile compiles a pipeline for the cluster and returns the herd to run it in.
func herdOfFile(c *cobra.Command, file string) (string, error) {
	if filepath.Ext(file) != ".dsl" {
		return "", errs.E(errs.Invalid, "dev", "%s is not a .dsl file", file).WithHint("specify the pipeline's .dsl file, or run a bundle once the cluster is up: runink run %s --wait", file)
	}
	var diagnostics strings.Builder // printed only on error, because the run prints the warnings again
	r, err := compileForCluster(c.Context(), &diagnostics, file)
	if err != nil {
		fmt.Fprint(c.ErrOrStderr(), diagnostics.String())
		return "", err
	}
	p, err := pickScenario(r, file, "")
	if err != nil {
		return "", errs.E(errs.KindOf(err), "dev", "%w", err).WithHint("start the cluster without a pipeline, then run: runink run %s --scenario NAME --wait", file)
	}
	if p.Herd != "" {
		return p.Herd, nil
	}
	return devHerd, nil
}

// printInstructions prints the commands for using the cluster from another terminal.
func (d *devCluster) printInstructions(w io.Writer, uiURL, file, herd string) {
	if file == "" {
		file = "FILE.dsl"
	}
	fmt.Fprintf(w, "The cluster is up; its API is at https://%s\nOpen the web UI in a browser on this machine:\n\n  %s\n\nUse the cluster from another terminal:\n\n  export %s=%s\n", d.address, uiURL, clientconfig.EnvConfig, d.dir.config())
	fmt.Fprintf(w, "  export %s=%s PATH=%s:$PATH\n", plain.SocketVariable, filepath.Join(d.jobsDir(), filepath.Base(plain.AgentSocket)), d.commandsDir())
	if len(d.varsToUnset) > 0 {
		fmt.Fprintf(w, "  unset %s\n", strings.Join(d.varsToUnset, " "))
	}
	fmt.Fprintf(w, `  runink run %s --herd %s --wait
  runink ps --all
  runink artifact list RUN
  sbatch --wrap hostname

`, file, herd)
	if d.dir.temporary {
		fmt.Fprintln(w, "Press Ctrl-C to stop the cluster and remove its data.")
		return
	}
	fmt.Fprintf(w, "Press Ctrl-C to stop the cluster. Its data and logs stay in %s.\n", d.dir.path)
}
