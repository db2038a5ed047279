// Command runink-job acts as the init process of a batch job or as one of Slurm's commands, depending on the name
// that it is invoked by. The runink binary supports the same names, but takes several times as long to start.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/runink/runink/agent/jobinit"
	"github.com/runink/runink/internal/slurm"
	"github.com/runink/runink/internal/slurm/job"
)

func main() {
	switch name := filepath.Base(os.Args[0]); {
	case jobinit.Program(name) != nil:
		os.Exit(jobinit.Program(name)())
	case name == job.Program && slices.Equal(os.Args[1:], []string{job.LaunchProbeArg}):
		return
	case slices.Contains(job.Commands(), name):
		os.Exit(slurm.Main(name, os.Args[1:], os.Stdout, os.Stderr))
	}
	fmt.Fprintln(os.Stderr, job.Program+": invoke this program through a link named after a Slurm command, such as sbatch")
	os.Exit(2)
}
