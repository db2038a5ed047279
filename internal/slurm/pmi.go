package slurm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// maxPMIValue is the maximum length of a value in the key-value store.
const maxPMIValue = 1024

// pmiServer lets the tasks of an MPICH program discover each other. It implements version 1 of the Process
// Management Interface, which provides a key-value store and a barrier. Messages are lines of KEY=VALUE words on an
// inherited socket.
type pmiServer struct {
	storeName string
	abort     func(why error)
	active    []atomic.Bool // by rank: true between init and finalize, while the other tasks depend on this task
	values    map[string]string
	arrived   int // number of tasks waiting at the barrier
}

func newPMIServer(storeName string, tasks []*v1.StepTask, abort func(error)) *pmiServer {
	s := &pmiServer{storeName: storeName, abort: abort, active: make([]atomic.Bool, len(tasks)), values: map[string]string{}}
	// The process mapping is omitted if it is too long. MPICH then compares host names to find the tasks that share
	// a node.
	if mapping := processMapping(tasks); len(mapping) < maxPMIValue {
		s.values["PMI_process_mapping"] = mapping
	}
	return s
}

// processMapping returns the value that tells MPICH which tasks share a node. It consists of blocks of (first node,
// node count, tasks per node).
func processMapping(tasks []*v1.StepTask) string {
	var shares []int32
	var blocks [][3]int
	for len(tasks) > 0 {
		share, size := tasks[0].Share, 1
		for size < len(tasks) && tasks[size].Share == share {
			size++
		}
		tasks = tasks[size:]
		shares = slicesx.AppendNew(shares, share)
		node := slices.Index(shares, share)
		if n := len(blocks) - 1; n >= 0 && blocks[n][0]+blocks[n][1] == node && blocks[n][2] == size {
			blocks[n][1]++
		} else {
			blocks = append(blocks, [3]int{node, 1, size})
		}
	}
	text := "(vector"
	for _, b := range blocks {
		text += fmt.Sprintf(",(%d,%d,%d)", b[0], b[1], b[2])
	}
	return text + ")"
}

// serve handles one request. When the last task reaches a barrier, it replies to all tasks.
func (s *pmiServer) serve(rank int32, line string, send func(rank int32, line string)) {
	if strings.TrimSpace(line) == "cmd=barrier_in" {
		if s.arrived++; s.arrived == len(s.active) {
			for s.arrived > 0 {
				s.arrived--
				send(int32(s.arrived), "cmd=barrier_out rc=0\n")
			}
		}
		return
	}
	reply, err := s.handle(rank, line)
	if err == nil {
		send(rank, "cmd="+reply+"\n")
		return
	}
	s.abort(err)
}

func (s *pmiServer) handle(rank int32, line string) (string, error) {
	line, value, _ := strings.Cut(line, " value=")
	words := map[string]string{}
	for word := range strings.FieldsSeq(line) {
		key, text, _ := strings.Cut(word, "=")
		words[key] = text
	}
	switch words["cmd"] {
	case "init":
		if words["pmi_version"] != "1" {
			return "", cmdline.Unsupported("PMI version " + words["pmi_version"])
		}
		s.active[rank].Store(true)
		return "response_to_init pmi_version=1 pmi_subversion=1 rc=0", nil
	case "get_maxes":
		return "maxes rc=0 kvsname_max=256 keylen_max=64 vallen_max=" + decimal(maxPMIValue), nil
	case "get_appnum":
		return "appnum rc=0 appnum=0", nil
	case "get_universe_size":
		return "universe_size rc=0 size=" + decimal(len(s.active)), nil
	case "get_my_kvsname":
		return "my_kvsname rc=0 kvsname=" + s.storeName, nil
	case "put":
		s.values[words["key"]] = value
		return "put_result rc=0", nil
	case "get":
		if value, ok := s.values[words["key"]]; ok {
			return "get_result rc=0 value=" + value, nil
		}
		return "get_result rc=-1 msg=key_not_found", nil
	case "finalize":
		s.active[rank].Store(false)
		return "finalize_ack rc=0", nil
	case "abort":
		return "", errors.New("a task called MPI_Abort with code " + words["exitcode"])
	}
	return "", cmdline.Unsupported(fmt.Sprintf("the PMI request %.40q", line))
}
