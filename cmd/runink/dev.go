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

	"github.com/runink/runink/cmd/runink/nodecmd"
	"github.com/runink/runink/init/devnode"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job/plain"
	"github.com/runink/runink/internal/nodecfg"
)

// devFlags are those of `runink dev`.
type devFlags struct {
	keep, engine, outputs string
	once                  bool
	timeout               time.Duration
}

func newDevCmd() *cobra.Command {
	var f devFlags
	c := &cobra.Command{
		Use:   "dev [FILE.dsl]",
		Short: "Run a whole cluster of one node on this machine, until Ctrl-C",
		Long: `Dev starts a cluster of one node on this machine and prints how to use it from another
terminal. Ctrl-C ends it and removes its data, unless --keep names a folder for them: the next
start with the same folder goes on with the same cluster.

The cluster's processes have namespaces of their own, and one port on loopback leads to its
API. Linux lets root make them, and on most distributions plain users, too. Dev lists what this
machine cannot enforce: as a plain user for example the limits of CPU and memory.

It takes batch jobs too. They see the home folder and the current one, and run as the user who
started it, with or without sudo. With --keep, only the first start records these folders, the
user and the partition, so later changes to them stay.

With FILE.dsl it runs that pipeline first, and with --once it ends after that.`,
		Example: `  runink dev
  runink dev --keep ~/runink-dev
  runink dev --once --outputs out sales.dsl`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 1 {
				return badUsage(c, "it takes one pipeline, and %d were given", len(args))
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
	fl.StringVar(&f.keep, "keep", "", "`DIR` for the cluster's data and logs, which stay there; default: a temporary folder")
	fl.BoolVar(&f.once, "once", false, "end after the pipeline was run, and with its result; without a pipeline, when the cluster is ready")
	fl.StringVar(&f.outputs, "outputs", "", "`DIR` that gets the outputs of the pipeline, each under the name of its sink")
	fl.DurationVar(&f.timeout, "timeout", 0, "give up if the start and the pipeline take longer; default: no limit")
	fl.StringVar(&f.engine, "engine", "", "stock engine, for bundles of built-in steps, with `FILE`-net beside it; default: the one that came with this program")
	return c
}

// newDevNodeCmd is the first process of the node that `runink dev` starts.
func newDevNodeCmd() *cobra.Command {
	return &cobra.Command{
		Use: devnode.Command + " CONFIG", Short: "Run the node of `runink dev` (started by it)", Hidden: true, Args: exactArgs(1, "CONFIG"),
		Run: func(c *cobra.Command, args []string) { os.Exit(devnode.Main(c.Context(), args[0])) },
	}
}

// runDev refuses what cannot work before anything is started.
func runDev(c *cobra.Command, file string, f devFlags) (err error) {
	const op = "dev"
	if f.outputs != "" && file == "" {
		return errs.E(errs.Invalid, op, "it is for a pipeline, and none was named").WithField("--outputs").WithHint("runink dev --outputs DIR FILE.dsl")
	}
	if f.timeout < 0 {
		return errs.E(errs.Invalid, op, "%s is negative", f.timeout).WithField("--timeout").WithHint("give a time such as 5m")
	}
	binary, err := os.Executable()
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	if f.engine == "" {
		f.engine = nodecmd.EngineOf(binary)
	}
	if f.engine, err = filepath.Abs(f.engine); err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("--engine")
	}
	for _, engine := range []string{f.engine, nodecfg.NetEngine(f.engine)} {
		if _, err := os.Stat(engine); err != nil {
			return errs.E(errs.NotFound, op, "the program that runs built-in steps: %w", err).WithField("--engine").
				WithHint("install Runink whole: its packages have it, and so has `go install github.com/runink/runink/cmd/...@latest`")
		}
	}
	herd := devHerd
	if file != "" {
		if herd, err = herdOfFile(c, file); err != nil {
			return err
		}
	}
	folder, err := openDevFolder(f.keep)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, folder.close()) }()
	d := &devCluster{c: c, folder: folder, binary: binary, engine: f.engine}
	return d.run(file, herd, f)
}

// herdOfFile compiles a pipeline as the cluster will have it, and returns the herd to run it in.
func herdOfFile(c *cobra.Command, file string) (string, error) {
	if filepath.Ext(file) != ".dsl" {
		return "", errs.E(errs.Invalid, "dev", "%s is no .dsl", file).WithHint("name the pipeline's .dsl, or run a bundle once the cluster is up: runink run %s --wait", file)
	}
	var said strings.Builder // that its run says again
	r, err := compileForCluster(c.Context(), &said, file)
	if err != nil {
		fmt.Fprint(c.ErrOrStderr(), said.String())
		return "", err
	}
	p, err := pickScenario(r, file, "")
	if err != nil {
		return "", errs.E(errs.KindOf(err), "dev", "%w", err).WithHint("start without a pipeline, then: runink run %s --scenario NAME --wait", file)
	}
	if p.Herd != "" {
		return p.Herd, nil
	}
	return devHerd, nil
}

// howTo prints what to type at the cluster.
func (d *devCluster) howTo(w io.Writer, page, file, herd string) {
	if file == "" {
		file = "FILE.dsl"
	}
	fmt.Fprintf(w, "The cluster is up; its API is at https://%s\nIts web page, for this machine's browser:\n\n  %s\n\nUse it from another terminal:\n\n  export %s=%s\n", d.address, page, envConfig, d.folder.config())
	fmt.Fprintf(w, "  export %s=%s PATH=%s:$PATH\n", plain.SocketVariable, filepath.Join(d.jobsFolder(), filepath.Base(plain.AgentSocket)), d.commandsFolder())
	if len(d.unset) > 0 {
		fmt.Fprintf(w, "  unset %s\n", strings.Join(d.unset, " "))
	}
	fmt.Fprintf(w, `  runink run %s --herd %s --wait
  runink ps --all
  runink artifact list RUN
  sbatch --wrap hostname

`, file, herd)
	if d.folder.discard {
		fmt.Fprintln(w, "Ctrl-C ends it and removes its data.")
		return
	}
	fmt.Fprintf(w, "Ctrl-C ends it; its data and logs stay in %s.\n", d.folder.path)
}
