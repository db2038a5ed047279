package forward

import (
	"context"
	"strings"
	"testing"

	"github.com/runink/runink/internal/slurm/job/plain"
)

func TestRoutes(t *testing.T) {
	// In the results, R stands for an ID of Runink, = for the unchanged arguments, and - for a system that is not asked.
	for _, tt := range []struct{ line, runink, slurm string }{
		{"scancel -s 10 5 R", "-s 10 R", "-s 10 5"},
		{"scancel 5_[1,2],R.0", "R.0", "5_[1,2]"},
		{"scancel --unknown 5", "-", "="},
		{"scancel", "=", "="},
		{"squeue -hj5,R", "-hjR,R", "-hj5,5"},
		{"sacct -j 5 --jobs=R", "-j R --jobs=R", "-j 5 --jobs=5"},
		{"sshare", "-", "="},
		{"scontrol hold 5 JobId=R", "hold JobId=R", "hold 5"},
		{"scontrol release JobName=5", "=", "="},
		{"scontrol show job=R", "=", "-"},
		{"scontrol sho jobs", "=", "="},
		{"scontrol show config", "-", "="},
		{"scontrol show partition cpu", "-", "="},
		{"scontrol show node g[1-2]", "show node g1", "show node g2"},
		{"scontrol update Name=x JobId=R Partition=gpu", "=", "-"},
		{"scontrol update job 5 TimeLimit=3", "-", "="},
		{"scontrol update State=DRAIN NodeName=g1,c1", "update State=DRAIN NodeName=g1", "update State=DRAIN NodeName=c1"},
		{"scontrol update PartitionName=cpu Nodes=g1", "-", "="},
		{"scontrol update PartitionName=gpu State=DOWN", "=", "-"},
		{"scontrol update PartitionName=gpu Default=y MaxTime=5", "=", "update PartitionName=gpu Default=YES"},
		{"scontrol update default=YES Partition=cpu", "update PartitionName=cpu Default=YES", "="},
		{"scontrol update PartitionName=cpu Default=NO", "-", "="},
		{"scontrol update PartitionName=cpu DefaultTime=5", "-", "="},
		{"scontrol create reservation Nodes=g1 Users=ada", "=", "-"},
		{"scontrol reboot ASAP g1", "=", "-"},
		{"scontrol write batch_script R", "=", "-"},
		{"scontrol reboot g1 reason=x", "=", "-"},
		{"scontrol requeue Incomplete 5", "-", "="},
		{"scontrol hold name", "=", "="},
		{"scontrol create reservation NodeCnt=4", "-", "="},
		{"squeue -w c1", "-", "="},
		{"squeue -w c1,g1", "-w g1,g1", "-w c1,c1"},
		{"sacct -M other", "-", "="},
		{"sacct -M lab,other", "-M lab,other --clusters=lab", "="},
		{"scancel -M lab R", "=", "-"},
		{"srun --container-image ubuntu -p gpu sh", "=", "-"},
		{"srun --plugin-flag /proc/self/exe -p gpu", "-", "="},
		{"srun -p gpu,cpu -- sh", "-p gpu,cpu --partition=gpu -- sh", "-"},
		{"scontrol reconfigure", "-", "="},
		{"scontrol ping", "=", "="},
		{"scontrol create reservation PartitionName=gpu Nodes=ALL", "=", "-"},
		{"scontrol create reservation PartitionName=cpu Nodes=ALL", "-", "="},
	} {
		const id = "70000001"
		words := strings.Fields(strings.NewReplacer(" R", " "+id, ",R", ","+id, "=R", "="+id).Replace(tt.line))
		v := invocation(words[0], words[1:]...)
		v.settings = plain.Settings{Cluster: "lab", ForwardTo: "/usr/bin", OwnPartitions: []string{"gpu"}}
		v.Queries.OwnNodes = func(context.Context) ([]string, error) { return []string{"g1"}, nil }
		describe := func(args []string) string {
			text := strings.Join(args, " ")
			if args == nil {
				return "-"
			} else if text == strings.Join(words[1:], " ") {
				return "="
			}
			return strings.ReplaceAll(text, id, "R")
		}
		if r, err := v.routeCommand(t.Context()); err != nil || describe(r.runink) != tt.runink || describe(r.slurm) != tt.slurm {
			t.Errorf("%s: Runink gets %q and Slurm %q (%v), want %q and %q", tt.line, describe(r.runink), describe(r.slurm), err, tt.runink, tt.slurm)
		}
	}
}
