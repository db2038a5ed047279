// Package plain is the protocol between sbatch and the agent of its host: one Request and one Answer on a connection,
// each a JSON value. It imports neither gRPC nor the API, whose initialization takes longer than a submission.
package plain

import (
	"cmp"
	"context"
	"encoding/json"
	"net"

	"github.com/runink/runink/internal/errs"
)

// AgentSocket is where a host's agent serves JobService to local users.
const AgentSocket = "/run/runink-jobs/socket"

// SocketVariable names another socket to the commands, such as that of `runink dev`.
const SocketVariable = "RUNINK_JOB_SOCKET"

// Beside returns the socket of this protocol, given that of JobService.
func Beside(socket string) string { return socket + ".json" }

// Request has one of its fields.
type Request struct {
	Submit  *Submission `json:"submit,omitempty"`
	Wait    *Wait       `json:"wait,omitempty"`
	Cluster bool        `json:"cluster,omitempty"` // asks for the cluster's name
}

// Wait waits for the end of a job or array, for at most so many seconds.
type Wait struct {
	ID      uint64 `json:"id"`
	Seconds int32  `json:"seconds"`
}

// Answer has an error, or the field that belongs to the request.
type Answer struct {
	ID      uint64 `json:"id,omitempty"`
	Notice  string `json:"notice,omitempty"` // about the job that was submitted
	End     *End   `json:"end,omitempty"`    // nil if the job has not ended yet
	Cluster string `json:"cluster,omitempty"`
	Error   *Error `json:"error,omitempty"`
}

// End tells how a job ended, or the worst element of an array.
type End struct {
	Code   int    `json:"code"`             // the exit code of sbatch --wait
	Notice string `json:"notice,omitempty"` // the cause, if the script's exit code does not tell it
}

// Error is an errs.Error as text.
type Error struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

// Ask sends a request. The error is Unavailable if no answer came, and the request may then have had its effect.
func Ask(ctx context.Context, socket string, req Request) (a Answer, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return a, errs.E(errs.Unavailable, "reach the agent", "%w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	// The agent answers a request that is too large without reading all of it.
	sendErr := json.NewEncoder(conn).Encode(req)
	if err := json.NewDecoder(conn).Decode(&a); err != nil {
		return a, errs.E(errs.Unavailable, "ask the agent", "%w", cmp.Or(ctx.Err(), sendErr, err))
	}
	if e := a.Error; e != nil {
		kind, _ := errs.ParseKind(e.Kind)
		return a, errs.E(kind, "", "%s", e.Message).WithHint("%s", e.Hint)
	}
	return a, nil
}
