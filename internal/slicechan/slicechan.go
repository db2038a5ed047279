// Package slicechan implements the protocol on a slice's file descriptor 3, the control channel between the slice
// and its node.
//
// The descriptor is one end of a SOCK_SEQPACKET socketpair. The keeper holds the other end and passes a copy to each
// agent, so the channel survives agent restarts. Each JSON message is one packet of at most MaxPacket bytes.
//
// # Delivery
//
// The agent sends Spec first. Messages from the slice carry a sequence number that starts at 1, and the agent
// acknowledges the highest number that would survive an agent crash. A new agent starts with Hello, and the
// slice then resends all unacknowledged messages in order. Delivery is therefore at-least-once, and messages must be
// idempotent: counts are totals, never deltas. A slice exits with status 0 only after its Done message has been
// acknowledged.
//
// # Descriptors
//
// Descriptor 3 is this channel. The launch request lists further descriptors in order, starting at 4: input files
// (read-only), output files (write-only, one part per sink of the slice), files for the slice's own use, and
// socketpair ends for edges between two slices on this node. Spec refers to them by number.
//
// The package contains only the messages, their framing and the two endpoints. It makes no decisions about slices.
package slicechan

import (
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// FD is the channel's descriptor number inside a slice. FirstFD is the first additional descriptor.
const (
	FD      = 3
	FirstFD = 4
	// MaxPacket is the maximum size of a message, in bytes. Send rejects larger messages.
	MaxPacket = 128 << 10
)

// Down is a message from the agent to the slice. Exactly one field other than Member is set.
type Down struct {
	Spec     *Spec     `json:"spec,omitempty"`
	Hello    *Hello    `json:"hello,omitempty"`
	Ack      uint64    `json:"ack,omitempty"` // highest sequence number that would survive an agent crash
	Stop     *Stop     `json:"stop,omitempty"`
	Signals  []Signal  `json:"signals,omitempty"`
	Token    *Token    `json:"token,omitempty"`
	Transfer *Transfer `json:"transfer,omitempty"`
	// TimeLimit is a batch job's time limit, in seconds from its start. Zero means no limit.
	TimeLimit    *int64            `json:"time_limit,omitempty"`
	Suspended    bool              `json:"suspended,omitempty"` // valid together with TimeLimit
	Order        *checkpoint.Order `json:"order,omitempty"`
	FileResponse *FileResponse     `json:"answer,omitempty"`
	Workers      *Workers          `json:"workers,omitempty"`
	// Member is the index in Spec.Members of the slice that an Order or a FileResponse is for.
	Member int `json:"member,omitempty"`
}

// Up is a message from the slice to the agent. Exactly one field other than Seq and Member is set.
type Up struct {
	Seq         uint64           `json:"seq"`
	Progress    *Progress        `json:"progress,omitempty"`
	Metrics     Metrics          `json:"metrics,omitempty"`
	Done        *Done            `json:"done,omitempty"`
	Fail        *Fail            `json:"fail,omitempty"`
	Token       *TokenRequest    `json:"token,omitempty"`
	Transfer    *TransferRequest `json:"transfer,omitempty"`
	Update      *StreamUpdate    `json:"news,omitempty"`
	FileRequest *FileRequest     `json:"ask,omitempty"`
	// Member is the index in Spec.Members of the slice that an Update or a FileRequest comes from.
	Member int `json:"member,omitempty"`
}

// Hello is the first message from a new agent. It asks the slice to resend all unacknowledged messages.
type Hello struct {
	Agent string `json:"agent"` // random ID of the agent process, for logs
	// Transfers is always true. The programs in stored bundles send no TransferRequest without it.
	Transfers bool `json:"transfers,omitempty"`
	// StoresParts is true if such a request may have a Part.
	StoresParts bool `json:"stores_parts,omitempty"`
}

// Stop asks the slice to exit before it is killed.
type Stop struct {
	Reason string `json:"reason"`
}

// Spec is the configuration that a slice receives at launch.
type Spec struct {
	Run    string `json:"run"`
	Slice  string `json:"slice"` // name in the plan
	Region int    `json:"region"`
	Epoch  uint64 `json:"epoch"`
	Herd   string `json:"herd"`
	Node   string `json:"node"`

	// Members lists the slices that the process runs, beginning with Slice. It is empty if Slice is the only one.
	Members []Member `json:"members,omitempty"`

	Params  map[string]string `json:"params,omitempty"`
	Rereads bool              `json:"rereads,omitempty"` // the run is a batch with --reread

	Inputs  []File `json:"inputs,omitempty"`
	Outputs []File `json:"outputs,omitempty"`
	Edges   []Edge `json:"edges,omitempty"`
	// Running is the descriptor of an empty file in which the slice records which Go steps are running (see package
	// running), or 0 if there is none.
	Running int `json:"running,omitempty"`
	// Scratch is the file for data that does not fit in memory. It is nil if the node has no disk.
	Scratch *Scratch `json:"scratch,omitempty"`
	// ScratchInStore lets a slice without Scratch keep that data in the S3 store; see ScratchRequest.
	ScratchInStore bool `json:"scratch_in_store,omitempty"`

	// TLS authenticates edges between nodes. It is nil if none of the slice's edges leaves the node.
	TLS *TLS `json:"tls,omitempty"`

	// Secrets maps secret paths to values. SecretFiles maps the paths of the remaining secrets to the files that
	// hold them.
	Secrets     map[string][]byte `json:"secrets,omitempty"`
	SecretFiles map[string]string `json:"secret_files,omitempty"`

	// Auth maps secret paths to the values that are passed to connectors. Steps cannot access them.
	Auth map[string][]byte `json:"auth,omitempty"`
	// Egress is the descriptor on which connectors and steps request outbound connections (see package egress), or 0
	// if there is none.
	Egress int `json:"egress,omitempty"`
	// Publish is the sink whose output the slice publishes. The slice's inputs are then the parts to publish. If it
	// is empty, the slice runs its blocks normally.
	Publish string `json:"publish,omitempty"`
	// Abort makes a publisher discard what the run has staged, after it has published its inputs, if it has any.
	Abort bool `json:"abort,omitempty"`
	// List is the source whose splits the slice lists. The slice writes the listing to its output.
	List string `json:"list,omitempty"`
	// Stream is true for a streaming run. The slice then has no Outputs and requests files as it needs them.
	Stream bool `json:"stream,omitempty"`
	// Copies is the argument for plan.Plan.Scaled.
	Copies map[string]int32 `json:"copies,omitempty"`
	// Scaling is nil unless the slice belongs to a batch run that can scale.
	Scaling *Scaling `json:"scaling,omitempty"`

	// Mask makes every sink mask its PII columns.
	Mask bool `json:"mask,omitempty"`
	// MaskKey is the herd's key for the tokenize mask. A slice whose sink tokenizes values fails without it.
	MaskKey []byte `json:"mask_key,omitempty"`

	// SealKey is the public key for encrypting the original bytes of rejected rows. The ciphertext is bound to this
	// herd and run (see package seal). A slice that writes rejected rows fails without the key.
	SealKey []byte `json:"seal_key,omitempty"`

	MilliCPU int64 `json:"milli_cpu"`
	Memory   int64 `json:"memory"` // bytes, the cgroup's hard limit

	// TimeScale multiplies every timeout in the slice runtime. Zero is treated as 1.
	TimeScale retry.Scale `json:"time_scale,omitempty"`
}

// File is an inherited descriptor for the data of a source or sink.
type File struct {
	Block  string `json:"block"`            // source, sink or dlq block of the plan
	FD     int    `json:"fd"`               // descriptor number, at least FirstFD
	Size   int64  `json:"size,omitempty"`   // inputs only
	Rows   int64  `json:"rows,omitempty"`   // only for inputs that are to be published
	Digest string `json:"digest,omitempty"` // inputs only: "sha256:…"
	URI    string `json:"uri,omitempty"`    // inputs only: the file's name in annotations
	// Listing is true if the file contains the source's list of splits instead of rows.
	Listing bool `json:"listing,omitempty"`
}

// Scratch is an inherited descriptor of an empty file that the slice may read and write.
type Scratch struct {
	FD int `json:"fd"`
	// MinFree is the number of bytes that the slice must leave free on the file's disk.
	MinFree int64 `json:"floor"`
}

// Edge is this process's end of a connection to another process. The connection is a link, which carries all rows
// between the two. For the program in a bundle of plan version 1 to 3, it carries one edge of the plan, whose ID it has.
type Edge struct {
	ID  int  `json:"id"`
	Out bool `json:"out"` // true at the end that connects, which for such a program is the producer
	// Peer is the Spec.Slice of the process at the other end.
	Peer string `json:"peer"`
	// Members lists the slices in that process with which this process exchanges rows over a link.
	Members []string `json:"members,omitempty"`
	// FD is the inherited socket for an edge within a node, or 0 for an edge between nodes.
	FD int `json:"fd,omitempty"`
	// Address is set for an edge between nodes. The end with Out dials this address, and the other end listens on
	// it. A process listens on only one address, "[ip]:7464".
	Address string `json:"address,omitempty"`
}

// TLS holds the slice's certificate and key and the CA for its peers, in PEM format. The certificate's URI SAN is
// SliceURI(run, slice, epoch).
type TLS struct {
	Cert string `json:"cert"`
	Key  string `json:"key"`
	CA   string `json:"ca"`
}

// Count holds the totals of one block since the slice started.
type Count struct {
	In            int64            `json:"in"`
	Out           int64            `json:"out"`
	Rejected      map[string]int64 `json:"rejected,omitempty"`   // by kind: decode, contract, step, unmatched, encode, refused
	Bytes         int64            `json:"bytes,omitempty"`      // read by a source or written by a sink
	TopReason     string           `json:"why,omitempty"`        // most frequent rejection reason
	TopReasonRows int64            `json:"why_rows,omitempty"`   // rows rejected for that reason
	Measures      []int64          `json:"measures,omitempty"`   // one per quality rule of the block; see quality.Count
	FirstRows     []string         `json:"first_rows,omitempty"` // see quality.Count

	BusyMicros int64 `json:"busy,omitempty"`    // summed over all workers
	Memory     int64 `json:"memory,omitempty"`  // peak bytes of rows held in memory
	Spilled    int64 `json:"spilled,omitempty"` // bytes written to disk

	Snapshot string `json:"snapshot,omitempty"` // of a table; set only by the slice that lists it
}

// Progress is sent at most a few times per second. Each message supersedes the previous one.
type Progress struct {
	Counts map[string]Count `json:"counts"` // by block
	Times  *Times           `json:"times,omitempty"`
	Tasks  *Tasks           `json:"tasks,omitempty"` // set by a coordinator
}

// Part is one staged output of a sink, complete and flushed.
type Part struct {
	Block  string `json:"block"`
	Rows   int64  `json:"rows"`
	Bytes  int64  `json:"bytes"`
	Digest string `json:"digest"` // "sha256:…" of the bytes written
	// StagedBytes is the size of the files that the part lists, if it is the manifest of a staged sink.
	StagedBytes int64 `json:"staged_bytes,omitempty"`
	// Held is true if a TransferRequest of any of the run's processes has stored the part. An output can have several of these.
	Held bool `json:"held,omitempty"`
}

// Done is the slice's final message on success.
type Done struct {
	Counts map[string]Count `json:"counts"`
	Parts  []Part           `json:"parts,omitempty"`
	Script *ScriptEnd       `json:"script,omitempty"` // set for a batch job, whether or not its script succeeded
	Times  *Times           `json:"times,omitempty"`
	Tasks  *Tasks           `json:"tasks,omitempty"` // set by a coordinator
	// Resize is set if the slice has no result and wants another attempt. All other fields are then empty.
	Resize *Resize `json:"resize,omitempty"`
}

// Fail is the slice's final message on failure. The slice then exits with a non-zero status.
type Fail struct {
	Kind    string `json:"kind"` // errs kind
	Block   string `json:"block,omitempty"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
	// DeadLetters holds the rows that the slice has rejected until then.
	DeadLetters []Part `json:"dead_letters,omitempty"`
}

// IsPeerFailure reports whether a failure of this kind usually means that the slice at the other end of an edge has
// exited.
func IsPeerFailure(kind string) bool {
	return kind == errs.Unavailable.String() || kind == errs.Fenced.String() || kind == errs.Timeout.String()
}

// FailWith returns the Fail that describes err.
func FailWith(err error) *Fail {
	return &Fail{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
}
