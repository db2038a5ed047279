// Command runink is the CLI for operators and pipeline authors. The same binary also runs as PID 1 of a node, as the
// node's processes and as the control plane. Its first argument, and whether it is PID 1, select the mode.
package main

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/runink/runink/agent/jobinit"
	"github.com/runink/runink/cmd/runink/clibase"
	_ "github.com/runink/runink/cmd/runink/sqlexec" // acts before most other packages are initialized
	"github.com/runink/runink/internal/slurm"
	"github.com/runink/runink/internal/slurm/job"
)

func main() {
	switch name := filepath.Base(os.Args[0]); {
	case jobinit.Program(name) != nil:
		os.Exit(jobinit.Program(name)())
	case slices.Contains(job.Commands(), name):
		os.Exit(slurm.Main(name, os.Args[1:], clibase.SafeWriter(os.Stdout), clibase.SafeWriter(os.Stderr)))
	}
	if bootNode() {
		return
	}
	clibase.Main(rootCmdFor(os.Args[1:]), os.Args[1:])
}
