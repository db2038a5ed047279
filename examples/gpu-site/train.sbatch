#!/bin/bash
#SBATCH --partition=gpu --nodes=2 --ntasks-per-node=1 --gpus-per-node=1
#SBATCH --time=10 --output=train.out
set -e
MASTER_ADDR=$(scontrol show hostnames "$SLURM_JOB_NODELIST" | head -n 1)
export MASTER_ADDR MASTER_PORT=29500
srun /opt/python/bin/python3 train.py model.json
