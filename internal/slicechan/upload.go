package slicechan

// A slice of a run of tasks can stream a large part to the artifact store, instead of writing it to its output file.
// It still lists the part in Done. These messages have no sequence number. After a Hello, the slice repeats an
// unfinished offer with a new ID.

// UploadOffer asks the agent to store a part. It cancels the slice's previous offer.
type UploadOffer struct {
	ID   uint64 `json:"id"`
	Part Part   `json:"part"`
}

// Upload answers an UploadOffer. Unless Done is set, it comes with a pipe to which the slice must write the whole
// part. The agent sends a new pipe for each attempt.
type Upload struct {
	ID uint64 `json:"id"`
	// Done marks the last answer. The part has been stored, unless Fail is set.
	Done bool  `json:"done,omitempty"`
	Fail *Fail `json:"fail,omitempty"`
}
