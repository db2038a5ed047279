package cores

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

// twoSockets returns a machine with 8 cores of 2 threads each. Thread n+8 is the sibling of thread n, and cores 4 to
// 7 are on the second socket.
func twoSockets() []CPU {
	machine := fstest.MapFS{}
	var numbers []int32
	for n := range int32(16) {
		dir := fmt.Sprint("sys/devices/system/cpu/cpu", n)
		machine[dir+"/topology/thread_siblings_list"] = &fstest.MapFile{Data: fmt.Appendf(nil, "%d,%d\n", n%8, n%8+8)}
		machine[dir+"/topology/physical_package_id"] = &fstest.MapFile{Data: fmt.Appendln(nil, n%8/4)}
		machine[fmt.Sprint(dir, "/node", n%8/4)] = &fstest.MapFile{}
		numbers = append(numbers, n)
	}
	return Read(machine, numbers)
}

func TestChoose(t *testing.T) {
	for _, c := range []struct {
		name        string
		taken, near []int32
		count       int
		want        string
	}{
		{"whole cores", nil, nil, 4, "0,8,1,9"},
		{"avoids the cores of another job", []int32{0}, nil, 2, "1,9"},
		{"the sibling of another job's thread comes last", []int32{0, 1, 9, 2, 10}, nil, 3, "3,11,8"},
		{"socket with enough free CPUs", []int32{0, 8}, nil, 8, "4,12,5,13,6,14,7,15"},
		{"near its GPU", nil, []int32{1}, 2, "4,12"},
		{"in the order of its GPUs", nil, []int32{1, 0}, 4, "4,12,0,8"},
		{"fewer CPUs than GPUs", nil, []int32{1, 0}, 1, "4"},
		{"more CPUs than one socket has", []int32{0, 8}, []int32{0}, 8, "1,9,2,10,3,11,4,12"},
		{"too few free CPUs", []int32{0}, nil, 16, ""},
	} {
		if got := List(Choose(twoSockets(), c.taken, c.count, c.near)); got != c.want {
			t.Errorf("%s: Choose = %s, want %s", c.name, got, c.want)
		}
	}
}

// bindFourTasks formats the result of a binding for four tasks, each of which reserves one of the job's CPUs.
func bindFourTasks(b Binding, err error, get func(Binding, Task) ([]int32, error)) string {
	var all []string
	for local := 0; err == nil && local < 4; local++ {
		var numbers []int32
		numbers, err = get(b, Task{Local: local, CPUs: []int32{int32(local)}, GPUs: []int32{0, 1}})
		all = append(all, List(numbers))
	}
	if err != nil {
		return err.Error()
	}
	return strings.Join(all, " ")
}

func TestBindings(t *testing.T) {
	all := twoSockets()
	job := []CPU{all[0], all[8], all[4], all[5]}
	for text, want := range map[string]string{
		"threads": "0 8 4 5", "v,cores": "0,8 0,8 4 5", "sockets": "0,8 0,8 4,5 4,5", "no": "0,8,4,5 0,8,4,5 0,8,4,5 0,8,4,5",
		"map_cpu:5,0x8*2": "5 8 8 5", "mask_cpu:0x101,30,quiet": "0,8 4,5 0,8 4,5", "map_cpu:1": "--cpu-bind specifies CPU 1,",
		"map_ldom:1,0": "4,5 0,8 4,5 0,8", "mask_ldom:3,2": "0,8,4,5 4,5 0,8,4,5 4,5", "map_ldom:2": "--cpu-bind specifies NUMA node 2,",
		"mask_cpu:0": `"0" is not`, "map_cpu:-1": `"-1" is not`, "map_cpu:0*9999": `"0*9999" is not`, "boards": "expected one of", "cores:2": "only maps",
	} {
		b, err := ParseCPUs(text)
		if got := bindFourTasks(b, err, func(b Binding, t Task) ([]int32, error) { return b.CPUs(job, t) }); !strings.HasPrefix(got, want) {
			t.Errorf("--cpu-bind=%s: got %s, want %s", text, got, want)
		}
	}
	for text, want := range map[string]string{
		"single:1": "0 1 0 1", "verbose,single:2": "0 0 1 1", "per_task:1": "0 1 0 1", "closest": "0 0 1 1", "none": "0,1 0,1 0,1 0,1",
		"map_gpu:1,0": "1 0 1 0", "mask_gpu:3,2": "0,1 1 0,1 1", "map_gpu:2": "--gpu-bind specifies GPU 2,", "single": "expected a number",
	} {
		b, err := ParseGPUs(text)
		if got := bindFourTasks(b, err, func(b Binding, t Task) ([]int32, error) { return b.GPUs(4, 2, t) }); !strings.HasPrefix(got, want) {
			t.Errorf("--gpu-bind=%s: got %s, want %s", text, got, want)
		}
	}
}

func TestMIGInstancesAreSelectedByUUID(t *testing.T) {
	if got := GPUVariables([]int32{0, 2}, false, "MIG-a", "MIG-b", "MIG-c")["CUDA_VISIBLE_DEVICES"]; got != "MIG-a,MIG-c" {
		t.Errorf("CUDA_VISIBLE_DEVICES = %s, want MIG-a,MIG-c", got)
	}
}
