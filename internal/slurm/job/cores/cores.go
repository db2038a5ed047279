// Package cores selects the CPUs of jobs, and the CPUs and GPUs of their tasks.
package cores

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slicesx"
)

// CPU is a hardware thread.
type CPU struct {
	Number       int32
	Core         int32 // the number of the first thread of the same core
	Socket, Node int32 // Node is the NUMA node
}

// Read returns the topology of the given CPUs of a machine. A CPU that sysfs does not describe is treated as a
// separate core on the first socket.
func Read(machine fs.FS, numbers []int32) (all []CPU) {
	firstNumber := func(text string, fallback int32) int32 {
		digits := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == '-' || r == '\n' })
		if len(digits) > 0 {
			if n, err := strconv.ParseInt(digits[0], 10, 32); err == nil {
				return int32(n)
			}
		}
		return fallback
	}
	for _, n := range numbers {
		dir := fmt.Sprint("sys/devices/system/cpu/cpu", n)
		siblings, _ := fs.ReadFile(machine, dir+"/topology/thread_siblings_list")
		socket, _ := fs.ReadFile(machine, dir+"/topology/physical_package_id")
		c := CPU{Number: n, Core: firstNumber(string(siblings), n), Socket: firstNumber(string(socket), 0)}
		if nodes, _ := fs.Glob(machine, dir+"/node[0-9]*"); len(nodes) > 0 {
			c.Node = firstNumber(strings.TrimPrefix(path.Base(nodes[0]), "node"), 0)
		}
		all = append(all, c)
	}
	return all
}

// UnknownNode is the NUMA node of a GPU whose location is unknown.
const UnknownNode = -1

// Choose returns count CPUs that are not in taken, or nil if too few are free. gpuNodes holds the NUMA node of each
// of the job's GPUs. The result contains an equally sized group of CPUs for each GPU, in the order of gpuNodes.
// Choose prefers whole cores and as few NUMA nodes as possible.
func Choose(all []CPU, taken []int32, count int, gpuNodes []int32) (chosen []int32) {
	shared := map[int32]bool{} // the cores on which another job has a thread
	free := slicesx.Without(all, func(c CPU) bool {
		isTaken := slices.Contains(taken, c.Number)
		shared[c.Core] = shared[c.Core] || isTaken
		return isTaken
	})
	if len(free) < count {
		return nil
	}
	if len(gpuNodes) == 0 {
		gpuNodes = []int32{UnknownNode}
	}
	for i, node := range gpuNodes {
		want := partEnd(i+1, len(gpuNodes), count) - len(chosen)
		freeByNode := map[int32]int{}
		for _, c := range free {
			freeByNode[c.Node]++
		}
		// Prefer the GPU's own NUMA node. Next, among the nodes that can hold the whole group, prefer the one with
		// the fewest free CPUs. If no node can hold the group, start with the node that has the most free CPUs.
		rank := func(c CPU) int {
			switch {
			case c.Node == node:
				return 0
			case freeByNode[c.Node] >= want:
				return freeByNode[c.Node]
			}
			return 2*len(all) - freeByNode[c.Node]
		}
		slices.SortFunc(free, func(a, b CPU) int {
			return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Node, b.Node), boolToInt(shared[a.Core])-boolToInt(shared[b.Core]), cmp.Compare(a.Core, b.Core), cmp.Compare(a.Number, b.Number))
		})
		for _, c := range free[:want] {
			chosen = append(chosen, c.Number)
		}
		free = free[want:]
	}
	return chosen
}

// partEnd splits a list of the given length into equal parts, and returns the index at which the first i parts end.
func partEnd(i, parts, length int) int { return (i*length + parts - 1) / parts }

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// List formats numbers as a comma-separated list, for cpuset.cpus and the GPU environment variables.
func List(numbers []int32) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(numbers), "[]"), " ", ",")
}

// UpTo returns the positions 0 to n-1.
func UpTo(n int) []int32 {
	all := make([]int32, n)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

// GPUVariables returns the environment variables that make the given GPUs visible to a process. positions are
// indexes into the slice's GPUs, not the machine's, because drivers number only the devices that the slice can open.
// uuids, if given, identifies each of the slice's GPUs, because CUDA selects a MIG instance only by its UUID.
func GPUVariables(positions []int32, amd bool, uuids ...string) map[string]string {
	if len(positions) == 0 {
		return nil
	}
	deviceList, filteredList := List(positions), List(positions)
	if amd { // ROCm first filters the devices by ROCR_VISIBLE_DEVICES. The other variables then index the remaining devices, starting at 0.
		filteredList = List(UpTo(len(positions)))
	}
	cudaList := filteredList
	if len(uuids) > 0 {
		var chosen []string
		for _, position := range positions {
			if position >= 0 && int(position) < len(uuids) {
				chosen = append(chosen, uuids[position])
			}
		}
		cudaList = strings.Join(chosen, ",")
	}
	return map[string]string{"ROCR_VISIBLE_DEVICES": deviceList, "ZE_AFFINITY_MASK": deviceList, "CUDA_VISIBLE_DEVICES": cudaList, "GPU_DEVICE_ORDINAL": filteredList}
}
