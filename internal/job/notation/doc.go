// Package notation reads and writes Slurm's lists of hosts and of array indexes, and checks the names of images.
// It does not import the API, so that runink-sbatch can use it.
package notation
