// Package pushrelay defines how pushed rows reach a push:// source in a cluster.
//
// Slices accept no connections. The source's connector therefore dials Address, which its node's agent serves, and the
// agent opens a call to the leader. The connection then carries Requests to the connector and Replies from it, as
// JSON lines. Neither the agent nor the leader stores rows.
package pushrelay

import "strings"

// MaxBody is the size limit of a request's rows, in bytes. They must fit in one gRPC message.
const MaxBody = 3 << 20

// suffix is in a domain that never resolves (RFC 6761).
const suffix = ".push.invalid:1"

// Address returns the address on which the source push://NAME receives requests.
func Address(name string) string { return name + suffix }

// NameOf is the inverse of Address. It returns false for any other address.
func NameOf(address string) (string, bool) { return strings.CutSuffix(address, suffix) }

// Request is a client's request.
type Request struct {
	ID   uint64 `json:"id"`  // unique within the connection
	Key  string `json:"key"` // the idempotency key
	Body []byte `json:"body"`
}

// Reply answers the Request with the same ID. Replies arrive in any order.
type Reply struct {
	ID uint64 `json:"id"`
	Receipt
	Failure *Failure `json:"failure,omitempty"`
}

// Receipt confirms that a request's rows are in a committed checkpoint.
type Receipt struct {
	Rows      int32 `json:"rows"`
	Duplicate bool  `json:"duplicate"` // an earlier request with the same key delivered the rows
}

// Failure is an error in the form in which clients receive it.
type Failure struct {
	Kind    string `json:"kind"` // an errs.Kind
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}
