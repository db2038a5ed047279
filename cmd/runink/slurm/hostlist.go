package slurm

import "github.com/runink/runink/internal/job"

func splitList(text string) []string { return job.SplitList(text) }

func expandHosts(text string) ([]string, error) { return job.ExpandHosts(text) }

func compressHosts(hosts []string) string { return job.CompressHosts(hosts) }
