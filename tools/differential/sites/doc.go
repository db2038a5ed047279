// Package sites checks import-slurm against a real Slurm. A seed chooses a site's accounts, users, QOS and partitions.
// Slurm is configured with them, Runink imports Slurm's own files and dumps, and both get the same submissions. They must
// accept the same jobs with the same number of CPUs, and reject the others. A job that
// Slurm rejects for its user, account or QOS must get the same text. The site then changes its accounts, and
// imports them again.
package sites
