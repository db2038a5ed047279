package slicechan

import "time"

// TokenRequest asks for a token of the slice. The agent sends a Token before it acknowledges the request.
type TokenRequest struct {
	Audience string `json:"audience"`
}

// Token answers a TokenRequest with a token or with the reason why there is none.
type Token struct {
	Seq     uint64        `json:"seq"` // of the request
	JWT     string        `json:"jwt,omitempty"`
	Life    time.Duration `json:"life,omitempty"`
	Error   string        `json:"error,omitempty"`
	Hint    string        `json:"hint,omitempty"`
	Refused bool          `json:"refused,omitempty"` // asking again will not help
}
