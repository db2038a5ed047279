package runs

import (
	"testing"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
)

// Block usage is summed across slices.
func TestUsageOfBlocks(t *testing.T) {
	status := &apiv1.SliceStatus{Counts: map[string]*apiv1.BlockCount{"sort": {In: 5, BusyMicros: 7, Memory: 100, Spilled: 30}}}
	slice := model.NamedSlice{SliceState: model.SliceState{Counts: fromStatus(status, true).Counts}}
	got := toCounts(sumCounts([]model.NamedSlice{slice, slice}))["sort"]
	if !proto.Equal(got, &apiv1.BlockCount{In: 10, BusyMicros: 14, Memory: 200, Spilled: 60}) {
		t.Errorf("sum of two slices = %v, want every count doubled", got)
	}
}

// GPU usage is summed across nodes.
func TestUsageOfGPUs(t *testing.T) {
	status := &apiv1.SliceStatus{Exit: &apiv1.SliceExit{Usage: &apiv1.Usage{PeakMemory: 1, Gpus: &apiv1.GPUUsage{Utilization: 150, Measured: 2, PeakMemory: 7, PeakUtilization: 190}}}}
	sum := fromStatus(status, true).Exit.Usage
	sum.Add(sum)
	if want := (&apiv1.Usage{PeakMemory: 1, Gpus: &apiv1.GPUUsage{Utilization: 300, Measured: 4, PeakMemory: 14, PeakUtilization: 380}}); !proto.Equal(sum.API(), want) {
		t.Errorf("sum of two nodes = %v, want %v", sum.API(), want)
	}
}
