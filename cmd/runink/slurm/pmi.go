package slurm

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

// pmiServer lets the tasks of an MPICH program find each other. It speaks version 1 of the Process Management
// Interface: lines of KEY=VALUE words over an inherited socket, with a key-value store and a barrier.
type pmiServer struct {
	size   int
	aborts chan pmiAbort

	mu      sync.Mutex
	values  map[string]string
	arrived int
	barrier chan struct{} // closed when all tasks have arrived
}

// pmiAbort says why the step must end.
type pmiAbort string

// pmiSession is the connection of one task.
type pmiSession struct {
	*pmiServer
	store  string
	active atomic.Bool // between init and finalize, when the other tasks depend on this one
}

func newPMIServer(size int) *pmiServer {
	return &pmiServer{
		size: size, aborts: make(chan pmiAbort, 1), barrier: make(chan struct{}),
		values: map[string]string{"PMI_process_mapping": fmt.Sprintf("(vector,(0,1,%d))", size)},
	}
}

// connect returns a socket for a task, and serves it until the task closes it or srun exits.
func (s *pmiServer) connect(store string) (*pmiSession, *os.File, error) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	session := &pmiSession{pmiServer: s, store: store}
	go session.serve(os.NewFile(uintptr(pair[0]), "pmi"))
	return session, os.NewFile(uintptr(pair[1]), "pmi"), nil
}

func (s *pmiSession) serve(conn *os.File) {
	defer conn.Close()
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		reply, err := s.answer(lines.Text())
		if err == nil {
			_, err = fmt.Fprintf(conn, "cmd=%s\n", reply)
		}
		if err != nil {
			select {
			case s.aborts <- pmiAbort(err.Error()):
			default: // another task has given a reason
			}
		}
	}
}

func (s *pmiSession) answer(line string) (string, error) {
	line, value, _ := strings.Cut(line, " value=")
	words := map[string]string{}
	for word := range strings.FieldsSeq(line) {
		key, text, _ := strings.Cut(word, "=")
		words[key] = text
	}
	switch words["cmd"] {
	case "init":
		if words["pmi_version"] != "1" {
			return "", unsupported("PMI version " + words["pmi_version"])
		}
		s.active.Store(true)
		return "response_to_init pmi_version=1 pmi_subversion=1 rc=0", nil
	case "get_maxes":
		return "maxes rc=0 kvsname_max=256 keylen_max=64 vallen_max=1024", nil
	case "get_appnum":
		return "appnum rc=0 appnum=0", nil
	case "get_universe_size":
		return "universe_size rc=0 size=" + decimal(s.size), nil
	case "get_my_kvsname":
		return "my_kvsname rc=0 kvsname=" + s.store, nil
	case "put":
		s.mu.Lock()
		defer s.mu.Unlock()
		s.values[words["key"]] = value
		return "put_result rc=0", nil
	case "get":
		s.mu.Lock()
		defer s.mu.Unlock()
		if value, ok := s.values[words["key"]]; ok {
			return "get_result rc=0 value=" + value, nil
		}
		return "get_result rc=-1 msg=key_not_found", nil
	case "barrier_in":
		<-s.arrive()
		return "barrier_out rc=0", nil
	case "finalize":
		s.active.Store(false)
		return "finalize_ack rc=0", nil
	case "abort":
		return "", errors.New("a task has called MPI_Abort with code " + words["exitcode"])
	}
	return "", unsupported(fmt.Sprintf("the PMI request %.40q", line))
}

func (s *pmiServer) arrive() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	barrier := s.barrier
	if s.arrived++; s.arrived == s.size {
		close(barrier)
		s.arrived, s.barrier = 0, make(chan struct{})
	}
	return barrier
}
