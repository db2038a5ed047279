package slicechan

import "github.com/runink/runink/internal/checkpoint"

// The messages of a slice whose run never ends have no sequence number and are not acknowledged. After a Hello the slice
// repeats its News and each Ask that has no Answer.

// News is what has changed of all that the slice has to say.
type News struct {
	Status  *checkpoint.Status  `json:"status,omitempty"`
	Report  *checkpoint.Report  `json:"report,omitempty"`
	Receipt *checkpoint.Receipt `json:"receipt,omitempty"`
	// Files hold the new blobs of the report or receipt. The node stores them, and then passes the news on.
	Files []BlobFile `json:"files,omitempty"`
}

// BlobFile is a file that an Ask has made, and its content.
type BlobFile struct {
	Ask uint64 `json:"ask"`
	checkpoint.Blob
}

// Ask is a request for a file: an empty one, unless it names what to read.
type Ask struct {
	ID    uint64           `json:"id"`
	Start bool             `json:"start,omitempty"` // a checkpoint.Start as JSON
	Blob  *checkpoint.Blob `json:"blob,omitempty"`
}

// Answer comes with the descriptor of that file, or says why there is none.
type Answer struct {
	ID   uint64 `json:"id"`
	Fail *Fail  `json:"fail,omitempty"`
}
