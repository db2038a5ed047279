package slurm

// ParseLimit reads a time in Slurm's forms, as sbatch --time does. It returns seconds, and 0 for no limit.
func ParseLimit(text string) (int64, error) { return parseLimit(text) }

// ParseMemory reads a size in Slurm's forms, as sbatch --mem does. It returns bytes.
func ParseMemory(text string) (int64, error) { return parseMemory(text) }
