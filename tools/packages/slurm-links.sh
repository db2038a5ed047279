#!/bin/sh
# Usage: slurm-links.sh FOLDER PROGRAM
# Fill FOLDER with Slurm's command names as links to PROGRAM, a path relative to FOLDER.
set -eu
mkdir -p "$1"
for name in sacct sacctmgr salloc sbatch scancel scontrol sinfo sprio squeue srun sshare sstat; do
  ln -sf "$2" "$1/$name"
done
