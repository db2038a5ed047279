package jobinit

import (
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// ROCm filters by ROCR_VISIBLE_DEVICES first, and applies the other variables to the remaining devices.
func TestTaskSeesItsOwnGPUs(t *testing.T) {
	for amd, want := range map[bool]string{false: "1,2 1,2 1,2", true: "1,2 0,1 0,1"} {
		e := environment{JobLaunch: &v1.JobLaunch{Gpus: []int32{3, 5, 7}, AmdGpus: amd}}
		v := e.taskVars(variables{}, []int32{1, 2}, 0, 0, false)
		if got := v["ROCR_VISIBLE_DEVICES"] + " " + v["CUDA_VISIBLE_DEVICES"] + " " + v["GPU_DEVICE_ORDINAL"]; got != want {
			t.Errorf("with amd=%v the variables are %s, want %s", amd, got, want)
		}
	}
}

func TestVariablesOfTheSubmitter(t *testing.T) {
	submitted := [][]byte{[]byte("SLURM_ARRAY_TASK_ID=3"), []byte("CUDA_VISIBLE_DEVICES=1"), []byte("GPU_DEVICE_ORDINAL=1")}
	for _, tc := range []struct {
		name, array string
		gpus        []int32
		want        string
	}{
		{"a plain job", "", nil, "3,,"},
		{"an element", "7", nil, "7,,"},
		{"a job with a GPU", "", []int32{5}, "3,0,0"},
	} {
		j := &v1.Job{Spec: &v1.JobSpec{Array: tc.array}, Indexes: tc.array, Shares: []*v1.JobShare{{Node: "n1"}}}
		if tc.array != "" {
			j.ArrayId = 1
		}
		e, err := newEnvironment(&v1.JobLaunch{Job: j, Gpus: tc.gpus, User: &v1.User{}, Script: &v1.JobScript{}}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		v := e.entryVars(submitted)
		if got := v["SLURM_ARRAY_TASK_ID"] + "," + v["CUDA_VISIBLE_DEVICES"] + "," + v["GPU_DEVICE_ORDINAL"]; got != tc.want {
			t.Errorf("%s: variables = %s, want %s", tc.name, got, tc.want)
		}
	}
}

func TestMemoryVariablesOfAStepFromOutside(t *testing.T) {
	j := &v1.Job{Spec: &v1.JobSpec{Memory: 200 << 20}, Memory: 200 << 20, Shares: []*v1.JobShare{{Node: "n1"}}}
	e := environment{JobLaunch: &v1.JobLaunch{Job: j, User: &v1.User{}, Script: &v1.JobScript{}}}
	for unit, limited := range map[string]string{"NODE": "50,,", "CPU": ",50,", "GPU": ",,50"} {
		for limit, want := range map[int64]string{0: "200,,", 50 << 20: limited} {
			grant := &v1.StepGrant{Tasks: []*v1.StepTask{{}}, Memory: map[int32]int64{0: limit}}
			v := e.stepVars(grant, &v1.StepLaunch{Outside: true, Env: [][]byte{[]byte("SLURM_MEM_PER_" + unit + "=50")}})
			if got := v["SLURM_MEM_PER_NODE"] + "," + v["SLURM_MEM_PER_CPU"] + "," + v["SLURM_MEM_PER_GPU"]; got != want {
				t.Errorf("memory per %s with the limit %d: variables = %s, want %s", unit, limit, got, want)
			}
		}
	}
}

func TestStepKeepsTheMemoryVariablesOfTheJobInALaterRelease(t *testing.T) {
	j := &v1.Job{Spec: &v1.JobSpec{Memory: 200 << 20}, Memory: 200 << 20, Shares: []*v1.JobShare{{Node: "n1"}}}
	e := environment{JobLaunch: &v1.JobLaunch{Job: j, User: &v1.User{}, Script: &v1.JobScript{}, SlurmRelease: plain.Release2411}}
	grant := &v1.StepGrant{Tasks: []*v1.StepTask{{}}, Memory: map[int32]int64{0: 50 << 20}}
	for _, unit := range []string{"NODE", "CPU", "GPU"} {
		v := e.stepVars(grant, &v1.StepLaunch{Env: [][]byte{[]byte("SLURM_MEM_PER_" + unit + "=50")}})
		if got := v["SLURM_MEM_PER_NODE"] + "," + v["SLURM_MEM_PER_CPU"] + "," + v["SLURM_MEM_PER_GPU"]; got != "200,," {
			t.Errorf("with a limit per %s, the variables are %s, want 200,,", unit, got)
		}
	}
}

func TestReleaseDecidesOnAMissingDirectory(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ release, dir, want string }{
		{plain.Release2205, dir + "/absent", dir + "/absent"},
		{plain.Release2411, dir + "/absent", "/tmp"},
		{plain.Release2411, dir, dir},
	} {
		task := &processSpec{dir: c.dir}
		warning := environment{JobLaunch: &v1.JobLaunch{SlurmRelease: c.release}}.replaceMissingDir(task)
		if task.dir != c.want || (warning != nil) != (c.want != c.dir) {
			t.Errorf("with release %s, %s becomes %s with the warning %q; want %s", c.release, c.dir, task.dir, warning, c.want)
		}
	}
}
