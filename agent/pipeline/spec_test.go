package pipeline

import (
	"testing"

	apiv1 "github.com/runink/runink/api/runink/v1"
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
