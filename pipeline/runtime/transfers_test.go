package runtime

import (
	"os"
	"testing"

	"github.com/runink/runink/internal/slicechan"
)

// Each answer supersedes the previous one, so the slice may see only the last of them.
func TestGetReturnsOnlyWhatItHasRead(t *testing.T) {
	agentEnd, sliceEnd, err := slicechan.Pair()
	if err != nil {
		t.Fatal(err)
	}
	defer agentEnd.Close()
	defer sliceEnd.Close()
	link, agent := newTransferLink(slicechan.NewConn(sliceEnd)), slicechan.NewConn(agentEnd)
	got, ended := make([]byte, 4), make(chan error)
	go func() { ended <- link.Get(t.Context(), 1, 0, got) }()
	nextID := func() uint64 {
		for {
			var up slicechan.Up
			if err := agent.Recv(&up); err != nil {
				t.Fatal(err)
			}
			if up.Transfer.Scratch != nil {
				return up.Transfer.ID
			}
		}
	}
	answer := func(id uint64, pipe *os.File) {
		link.handleMessage(received{Down: &slicechan.Down{Transfer: &slicechan.Transfer{ID: id, Done: pipe == nil}}, file: pipe})
	}

	answer(nextID(), nil) // has superseded the pipe
	nextID()
	link.handleMessage(received{Down: &slicechan.Down{Hello: &slicechan.Hello{Transfers: true}}}) // from a new agent
	id := nextID()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	answer(id, r)
	_, err = w.Write(append([]byte("page"), make([]byte, 4<<20)...)) // ends when the slice closes the pipe
	if err == nil || w.Close() != nil {
		t.Fatalf("writing more than the slice reads: %v", err)
	}
	answer(id, nil)
	if err := <-ended; err != nil || string(got) != "page" {
		t.Errorf("got %q, %v", got, err)
	}
}
