package jobs_test

import (
	"slices"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
)

func TestBesideSlurm(t *testing.T) {
	q := newJobQueue(t)
	const first = 70_000_000
	forward := &v1.Site{Slurm: &v1.SlurmSettings{ForwardTo: "/usr/bin", FirstJobId: first}}
	early := q.sbatch(&v1.JobSpec{})
	q.expectError(q.tryPutSite(&v1.Site{Slurm: &v1.SlurmSettings{ForwardTo: "/usr/bin", FirstJobId: 1<<26 - 1}}), "forwarding needs job IDs above 67108863")
	q.expectError(q.tryPutSite(forward), "job 1 has not ended")
	q.must(q.change(ada, "cancel", early, ""))
	q.waitState(early, "CANCELLED")
	forward.Partitions = []*v1.Partition{{Name: "old", Selector: "old", MemoryPerCpu: 64 << 20, MilliCpu: 1000, Forward: true}}
	q.putSite(forward)

	if id := q.sbatch(&v1.JobSpec{}); id != first {
		t.Errorf("the first job has ID %d, want %d", id, first)
	}
	q.expectRejected("Slurm runs the jobs of partition old", &v1.JobSpec{Partition: "batch,old"})
	q.expectRejected("job 1 belongs to Slurm", &v1.JobSpec{Dependencies: []*v1.JobDependency{{Kind: "afterany", Job: early}}})
	site, err := q.jobs.ListPartitions(q.Context(), &v1.ListPartitionsRequest{CallerUid: ada})
	if err != nil || len(site.Partitions) != 1 || !slices.Equal(site.OwnPartitions, []string{"batch"}) || !site.OwnsDefaultPartition {
		t.Errorf("got %v and %v, want only the partition batch", site, err)
	}

	q.expectError(q.tryPutSite(&v1.Site{Slurm: &v1.SlurmSettings{}}), "Slurm still runs the jobs of partition old")
	forward.Partitions[0].Forward = false
	q.putSite(&v1.Site{Slurm: &v1.SlurmSettings{}, Partitions: forward.Partitions})
	q.expectRejected("Requested node configuration is not available", &v1.JobSpec{Partition: "old"})
	if id := q.sbatch(&v1.JobSpec{}); id != first+1 {
		t.Errorf("after the settings were reset, a job has ID %d, want %d", id, first+1)
	}
}
