// Command runink-sbatch implements Slurm's sbatch. The runink and runink-job binaries run the same code under that
// name, but they link gRPC and the API, and their startup takes longer than the submission itself.
package main

import (
	"context"
	"os"

	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/forward"
)

func main() {
	sbatch := forward.Invocation{Process: cmdline.NewProcess("sbatch", os.Stdout, os.Stderr), Command: cmdline.Sbatch(), Args: os.Args[1:]}
	os.Exit(sbatch.Main(context.Background()))
}
