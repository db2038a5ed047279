#!/bin/sh
# Usage: slurm-links.sh FOLDER PROGRAMS
# Fill FOLDER with Slurm's command names as links to the programs in PROGRAMS, a path relative to FOLDER.
set -eu
mkdir -p "$1"
for name in sacct sacctmgr salloc sbcast scancel scontrol sdiag seff sinfo sprio squeue sreport srun sshare sstat; do
  ln -sf "$2/runink-job" "$1/$name"
done
ln -sf "$2/runink-sbatch" "$1/sbatch"
