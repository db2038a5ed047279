package pipeline

import (
	"testing"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

func TestEngineCPU(t *testing.T) {
	for _, c := range []struct{ reserved, idle, memory, want int64 }{
		{2500, 0, 64 << 20, 2500},
		{100, 7800, 64 << 20, 100},
		{100, 7800, 512 << 20, 4000},
		{100, 1500, 512 << 20, 1500},
		{100, 255_800, 64 << 30, 255_800},
	} {
		if got := engineCPU(&apiv1.SliceAssignment{Limits: &apiv1.Resources{MilliCpu: c.reserved, Memory: c.memory}, IdleMilliCpu: c.idle}); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestDisklessShuffleSpaceGrowsWithMemory(t *testing.T) {
	for name, c := range map[string]struct {
		role         slicechan.Role
		scratch      *slicechan.Scratch
		memory, want int64
	}{
		"coordinator":     {slicechan.RoleCoordinator, nil, 1 << 30, 512 << 20},
		"worker":          {slicechan.RoleWorker, nil, 8 << 30, 4 << 30},
		"small worker":    {slicechan.RoleWorker, nil, 24 << 20, keeper.DefaultTmpBytes},
		"worker on disk":  {slicechan.RoleWorker, &slicechan.Scratch{}, 1 << 30, 0},
		"undivided slice": {slicechan.RoleFirst, nil, 1 << 30, 0},
	} {
		assignment := &apiv1.SliceAssignment{Key: &apiv1.SliceKey{}, Limits: &apiv1.Resources{Memory: c.memory}, Scaling: &apiv1.SliceScaling{Role: string(c.role)}}
		ls := sliceIn(t.TempDir()).launchSpec(assignment, &slicechan.Spec{Scratch: c.scratch}, "")
		if got := ls.Limits.TmpBytes; got != c.want {
			t.Errorf("%s: TmpBytes = %d, want %d", name, got, c.want)
		}
	}
}
