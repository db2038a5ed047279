// Package bounded keeps what callers send from taking much of a server's memory.
//
// An empty element of a list takes two or three bytes in protobuf and JSON, and hundreds when it is decoded. So a limit
// on the bytes of a body is not enough. This package estimates the decoded size from the encoded form, without
// allocating, and refuses the body before it is decoded. Places bound how many large bodies are handled at once.
package bounded

import "github.com/runink/runink/internal/errs"

const (
	// Memory is how many bytes one decoded body may take.
	Memory = 64 << 20
	// MaxItems is how many elements one list or map of a message may have.
	MaxItems = 1 << 16
	// Large is the decoded size from which a body needs a place.
	Large = 1 << 20
)

// growth counts an element of a list twice, because a list that grows has its old and its new array for a moment.
const growth = 2

const sendLess = "send less at once; nothing was changed"

func tooLarge(field string, limit int) error {
	return errs.E(errs.Invalid, "check request", "it has too many items or bytes: decoded, it would take more than %d MiB", limit>>20).
		WithField(field).WithHint(sendLess)
}
