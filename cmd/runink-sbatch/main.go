// Command runink-sbatch is Slurm's sbatch. The programs runink and runink-job run the same code under that name, but
// they link gRPC and the API, and take longer to start than a submission takes.
package main

import (
	"context"
	"os"

	"github.com/runink/runink/internal/slurm/cmdline"
)

func main() {
	os.Exit(cmdline.NewProcess("sbatch", os.Stdout, os.Stderr).Main(context.Background(), cmdline.Sbatch(), os.Args[1:]))
}
