package slicechan

// A slice has no access to the artifact store, so the agent transfers bytes for it, through pipes. These messages have
// no sequence number. After a Hello, the slice cancels each unfinished request, and repeats it with a new ID.

// MaxTransfers is the number of unfinished requests that a slice may have.
const MaxTransfers = 32

// TransferRequest starts a transfer. If it has only an ID, it cancels that transfer.
type TransferRequest struct {
	ID uint64 `json:"id"`
	// Part is stored instead of the slice's output file. Only a run of tasks may do that. The slice still lists it in Done.
	Part    *Part           `json:"part,omitempty"`
	Scratch *ScratchRequest `json:"scratch,omitempty"`
}

// ScratchRequest accesses one of the objects in which a slice with Spec.ScratchInStore keeps its temporary files.
type ScratchRequest struct {
	Method string `json:"method"` // ScratchPut, ScratchGet or ScratchDelete
	Object int64  `json:"object"` // chosen by the slice
	Offset int64  `json:"offset,omitempty"`
	Size   int64  `json:"size,omitempty"`
}

// The values of ScratchRequest.Method.
const (
	ScratchPut    = "PUT"
	ScratchGet    = "GET"
	ScratchDelete = "DELETE"
)

// Transfer answers a TransferRequest. Unless Done is set, it comes with a pipe through which all the bytes must pass.
// The agent sends a new pipe for each attempt.
type Transfer struct {
	ID uint64 `json:"id"`
	// Done marks the last answer. The transfer has succeeded, unless Fail is set.
	Done bool  `json:"done,omitempty"`
	Fail *Fail `json:"fail,omitempty"`
}
