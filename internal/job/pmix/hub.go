package pmix

import (
	"fmt"
	"slices"
)

// Hub answers what concerns the tasks of a step on all nodes. One goroutine uses it. Each error says why the step must end.
type Hub struct {
	step   Step
	send   func(rank int32, message []byte)
	tasks  []task
	fences map[string]*fence // by their members
}

type task struct {
	// active is set between a task's first commit and its finalization, when others depend on it.
	active, committed, ended bool
	published                [3][]byte // keys with their values, by scope
	askers                   []request // that wait for its commit
}

type request struct {
	rank int32
	tag  []byte
}

type fence struct {
	members []uint32 // nil: all
	arrived []request
}

// NewHub returns a hub that calls send with each answer.
func NewHub(step Step, send func(rank int32, message []byte)) *Hub {
	return &Hub{step: step, send: send, tasks: make([]task, len(step.Nodes)), fences: map[string]*fence{}}
}

func (h *Hub) answer(q request, status int32, rest ...byte) {
	h.send(q.rank, append(buffer(slices.Clone(q.tag)).status(status), rest...))
}

// Serve takes a message of a Local.
func (h *Hub) Serve(rank int32, message []byte) (err error) {
	r := &reader{rest: message}
	q, t := request{rank, r.take(4)}, &h.tasks[rank]
	switch r.one().u8() {
	case cmdAbort:
		code := int32(r.one().u32())
		h.answer(q, success)
		return fmt.Errorf("task %d has called MPI_Abort with code %d", rank, code)
	case cmdCommit:
		h.commit(q, r)
	case cmdFence:
		err = h.fence(q, r)
	case cmdGet:
		name, of := r.one().text(), r.one().u32()
		switch {
		case name != h.step.Name || of >= uint32(len(h.tasks)):
			h.answer(q, notFound)
		case !h.tasks[of].committed && t.committed: // Before its own commit, a task only asks for what may be absent.
			h.tasks[of].askers = append(h.tasks[of].askers, q)
		default:
			h.tell(q, of)
		}
	case cmdFinalize:
		t.active = false
		h.answer(q, success)
	default:
		h.answer(q, notSupported)
	}
	if r.short {
		return fmt.Errorf("a PMIx request of task %d is cut short", rank)
	}
	return err
}

func (h *Hub) commit(q request, r *reader) {
	t := &h.tasks[q.rank]
	if !t.active { // A task may run one program after another.
		t.published = [3][]byte{}
	}
	for len(r.rest) > 0 {
		scope := r.one().u8()
		r.one().u8() // the kind of its buffer
		if data := r.take(r.size()); scope == scopeLocal || scope == scopeRemote {
			t.published[scope] = append(t.published[scope], data...)
		}
	}
	t.active, t.committed = true, true
	h.answer(q, success)
	for _, asker := range t.askers {
		h.tell(asker, uint32(q.rank))
	}
	t.askers = nil
}

// tell answers with all that a task has published for the asker's node.
func (h *Hub) tell(q request, of uint32) {
	scope := scopeRemote
	if h.step.Nodes[of] == h.step.Nodes[q.rank] {
		scope = scopeLocal
	}
	if data := h.tasks[of].published[scope]; len(data) > 0 {
		h.answer(q, success, buffer(nil).one().bytes(append(buffer(nil).one().text(h.step.Name).u32(of), data...))...)
	} else {
		h.answer(q, notFound)
	}
}

func (h *Hub) fence(q request, r *reader) error {
	var members []uint32
	count, all := r.one().size(), false
	for r.one(); count > 0 && !r.short; count-- {
		name, rank := r.text(), r.u32()
		if name != h.step.Name || rank != everyRank && rank >= uint32(len(h.tasks)) {
			h.answer(q, notSupported)
			return nil
		}
		members, all = append(members, rank), all || rank == everyRank
	}
	slices.Sort(members)
	if members = slices.Compact(members); all || len(members) == len(h.tasks) {
		members = nil
	}
	id := fmt.Sprint(members)
	f, known := h.fences[id]
	if !known {
		f = &fence{members: members}
		h.fences[id] = f
		for rank, t := range h.tasks {
			if t.ended && f.has(int32(rank)) {
				return leftEarly(int32(rank))
			}
		}
	}
	if f.arrived = append(f.arrived, q); len(f.arrived) == len(members) || len(f.arrived) == len(h.tasks) {
		delete(h.fences, id)
		for _, waiting := range f.arrived {
			h.answer(waiting, success)
		}
	}
	return nil
}

func (f *fence) has(rank int32) bool {
	return f.members == nil || slices.Contains(f.members, uint32(rank))
}

// Ended notes the end of a task.
func (h *Hub) Ended(rank int32) error {
	t := &h.tasks[rank]
	if t.ended = true; t.active {
		return fmt.Errorf("task %d has ended without MPI_Finalize", rank)
	}
	for _, f := range h.fences {
		if f.has(rank) {
			return leftEarly(rank)
		}
	}
	if len(t.askers) > 0 {
		return leftEarly(rank)
	}
	return nil
}

func leftEarly(rank int32) error {
	return fmt.Errorf("task %d has ended, and the others wait for it in MPI_Init", rank)
}
