package jobinit

import (
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
)

// ROCm chooses by ROCR_VISIBLE_DEVICES first, and applies the other variables to what is left.
func TestTaskSeesItsOwnGPUs(t *testing.T) {
	for amd, want := range map[bool]string{false: "1,2 1,2 1,2", true: "1,2 0,1 0,1"} {
		e := environment{JobLaunch: &v1.JobLaunch{Gpus: []int32{3, 5, 7}, AmdGpus: amd}}
		v := e.ofTask(variables{}, []int32{1, 2}, 0, 0, false)
		if got := v["ROCR_VISIBLE_DEVICES"] + " " + v["CUDA_VISIBLE_DEVICES"] + " " + v["GPU_DEVICE_ORDINAL"]; got != want {
			t.Errorf("with amd=%v the variables are %s, want %s", amd, got, want)
		}
	}
}
