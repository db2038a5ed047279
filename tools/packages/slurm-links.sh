#!/bin/sh
# Usage: slurm-links.sh DIR BINDIR
# Create symlinks with Slurm's command names in DIR that point to the binaries in BINDIR, which is relative to DIR.
set -eu
mkdir -p "$1"
for name in sacct sacctmgr salloc sbcast scancel scontrol scrontab sdiag seff sinfo sprio squeue sreport srun sshare sstat; do
  ln -sf "$2/runink-job" "$1/$name"
done
ln -sf "$2/runink-sbatch" "$1/sbatch"
