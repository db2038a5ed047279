// Package plain implements the protocol between sbatch and its host's agent. Each connection carries one request and
// one response, both as JSON. The package imports neither gRPC nor the API, because initializing them takes longer
// than a submission.
package plain

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"os"

	"github.com/runink/runink/internal/errs"
)

// AgentSocket is where a host's agent serves JobService to local users.
const AgentSocket = "/run/runink-jobs/socket"

// SocketVariable is the environment variable that points the commands to another socket, such as that of `runink
// dev`.
const SocketVariable = "RUNINK_JOB_SOCKET"

// InitName is the name under which the runink binary runs as the init process of a job.
const InitName = "job-init"

// InJob reports whether this process runs in the sandbox of a job.
func InJob() bool {
	_, err := os.Stat("/bundle/" + InitName)
	return err == nil
}

// SocketPath returns the path of this protocol's socket, given the path of the JobService socket.
func SocketPath(socket string) string { return socket + ".json" }

// Request is a request to the agent. Exactly one of its fields is set.
type Request struct {
	Submit  *Submission `json:"submit,omitempty"`
	Wait    *Wait       `json:"wait,omitempty"`
	Cluster bool        `json:"cluster,omitempty"` // request the cluster's name and settings
}

// Wait is a request to wait up to Seconds for a job or array to end.
type Wait struct {
	ID      uint64 `json:"id"`
	Seconds int32  `json:"seconds"`
}

// Response is the agent's response. It holds either an error or the field that corresponds to the request.
type Response struct {
	ID      uint64 `json:"id,omitempty"`
	Notice  string `json:"notice,omitempty"` // a note about the submitted job
	End     *End   `json:"end,omitempty"`    // nil if the job has not ended yet
	Cluster string `json:"cluster,omitempty"`
	Error   *Error `json:"error,omitempty"`

	Settings Settings `json:"settings,omitzero"`
}

// End describes how a job ended. For an array, it describes the element with the highest exit code.
type End struct {
	Code   int    `json:"code"`             // the exit code of sbatch --wait
	Notice string `json:"notice,omitempty"` // why the job ended, if the script's exit code does not explain it
}

// Error is the wire form of an errs.Error.
type Error struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

// Call sends a request and returns the response. If no response arrives, the error is Unavailable, and the request
// may or may not have taken effect.
func Call(ctx context.Context, socket string, req Request) (resp Response, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return resp, errs.E(errs.Unavailable, "connect to the agent", "%w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	// The agent rejects an oversized request without reading all of it, so read the response even if sending fails.
	sendErr := json.NewEncoder(conn).Encode(req)
	if err := json.NewDecoder(conn).Decode(&resp); err != nil {
		return resp, errs.E(errs.Unavailable, "call the agent", "%w", cmp.Or(ctx.Err(), sendErr, err))
	}
	if e := resp.Error; e != nil {
		kind, _ := errs.ParseKind(e.Kind)
		return resp, errs.E(kind, "", "%s", e.Message).WithHint("%s", e.Hint)
	}
	return resp, nil
}
