package artifacts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// Config configures a Store. Fields are required unless they are marked optional.
type Config struct {
	Dir  string // directory for the blob files; created if it does not exist
	Node string // name of this control node
	Barn *barn.Barn
	// Members returns the names of all control nodes in the Raft group, including this one and those that Peer
	// cannot reach.
	Members func() []string
	// Peer connects to another control node, using this node's identity.
	Peer func(node string) (grpc.ClientConnInterface, error)
	// Leader connects to the leader. It is not called while this node is the leader.
	Leader func() (node string, conn grpc.ClientConnInterface, err error)
	// Keys returns the cluster's secret at KeysPath. It is called only if there is an S3 store.
	Keys func(barn.View) ([]byte, error)
	// MaxPut is passed to bucket.Bucket. Optional; for tests.
	MaxPut int64
	// Reserve is the number of bytes to leave free on the disk, in addition to Barn's reserve. Optional; the default
	// is 64 MiB.
	Reserve uint64
	// Voters is Members without the spares. Optional.
	Voters func() []string
	// Grace is the age at which an unreferenced blob may be collected. Optional; the default is 1 h.
	Grace time.Duration
	// ScrubInterval is the time between the starts of two scrubs. Optional; the default is a week.
	ScrubInterval time.Duration
	// TemporaryTTL overrides the scaled lifetime of temporary blobs. Optional; for tests.
	TemporaryTTL time.Duration
	TimeScale    retry.Scale  // multiplies every timeout; optional, default 1
	Log          *slog.Logger // optional
}

// ChunkSize is the maximum number of bytes in one message of an upload or download.
const ChunkSize = 512 << 10

// Store is the blob store of one control node. All methods are safe for concurrent use.
type Store struct {
	cfg  Config
	disk *disk
	ages indexAges
	log  *slog.Logger

	holds    holds
	failures failures

	client      bucket.Client
	objectQueue sweepQueue // objects in the S3 store; used only on the leader

	quotaMu   sync.Mutex
	reserved  map[*reservation]bool
	temporary map[string]map[string]temporaryUsage // by digest, then herd
	scratch   map[string]*scratchUsage             // by owner
}

// New opens the store's directory.
func New(cfg Config) (*Store, error) {
	if cfg.Reserve == 0 {
		cfg.Reserve = 64 << 20
	}
	if cfg.Voters == nil {
		cfg.Voters = cfg.Members
	}
	if cfg.Grace == 0 {
		cfg.Grace = time.Hour
	}
	cfg.ScrubInterval = cmp.Or(cfg.ScrubInterval, defaultScrubInterval)
	if cfg.TimeScale <= 0 {
		cfg.TimeScale = 1
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	d, err := openDisk(cfg.Dir, func() uint64 { return cfg.Reserve + cfg.Barn.Reserve() })
	if err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg, disk: d, log: cfg.Log, reserved: map[*reservation]bool{}, temporary: map[string]map[string]temporaryUsage{}, scratch: map[string]*scratchUsage{}}
	s.failures.reset(0)
	d.idleTimeout = s.cfg.TimeScale.Apply(uploadIdleTimeout)
	return s, nil
}

// LocalSize returns the size of this node's copy of a blob, or false if it has none.
func (s *Store) LocalSize(digest string) (int64, bool, error) {
	if err := CheckDigest("read blob", digest); err != nil {
		return 0, false, err
	}
	return s.disk.size(digest)
}

// PinLocalCopy is like Store.LocalSize, but also keeps the copy for at least the grace period. Another control node calls it before
// counting this copy towards a majority.
func (s *Store) PinLocalCopy(digest string) (int64, bool, error) {
	if err := CheckDigest("promise blob", digest); err != nil {
		return 0, false, err
	}
	return s.disk.promise(digest, s.cfg.Grace)
}

// Received returns the number of bytes that this node has received for a herd's unfinished upload. An empty herd
// selects an unfinished copy from another control node.
func (s *Store) Received(digest, herd string) int64 { return s.disk.received(digest, herd) }

// Source returns the next chunk of an upload, or io.EOF at the end.
type Source func() ([]byte, error)

// SourceOf returns a Source that reads from r. size is the approximate length of r.
func SourceOf(r io.Reader, size int64) Source {
	buf := make([]byte, min(size+1, ChunkSize))
	return func() ([]byte, error) {
		n, err := r.Read(buf)
		if n > 0 {
			err = nil // The next call returns the error again.
		}
		return buf[:n], err
	}
}

// Upload receives a blob starting at offset and verifies it. It then replicates the blob to a majority of the
// control nodes or streams it to the S3 store, and registers it for herd. When all of this is complete, Upload
// returns the number of control nodes that have a copy. principal is recorded in the audit log.
//
// Errors: Corrupt (wrong digest), Invalid (wrong size), Conflict (wrong offset), Exhausted (the disk is full on this
// node, or on too many other nodes), Unavailable (no majority).
func (s *Store) Upload(ctx context.Context, principal, herd, digest string, size, offset int64, next Source) (int, error) {
	in := incoming{digest: digest, herd: herd, size: size, offset: offset}
	copies, err := s.store(ctx, in, next)
	if err != nil {
		return copies, err
	}
	return copies, s.register(ctx, principal, in)
}

// store makes an upload durable, and returns the number of control nodes that have a copy.
func (s *Store) store(ctx context.Context, in incoming, next Source) (int, error) {
	b, err := s.uploadBucket(ctx)
	if err != nil {
		return 0, err
	}
	if b != nil {
		return 0, s.relay(ctx, b, in, next)
	}
	if err := s.receive(ctx, in, next); err != nil {
		return 0, err
	}
	copies, err := s.replicate(ctx, in.digest, in.size, in.temporary)
	if err != nil {
		return copies, err
	}
	// Restart the lifetime of a temporary or just deleted blob. The caller assumes that the lifetime begins with the response, but a
	// slow replication may have used up part of it.
	if _, isLocal, err := s.disk.promise(in.digest, s.TemporaryTTL()); err != nil || isLocal {
		return copies, err
	}
	return 0, errs.E(errs.Unavailable, "store blob", "%s expired before it was replicated", in.digest).WithHint("try again")
}

func (s *Store) register(ctx context.Context, principal string, in incoming) error {
	payload, err := json.Marshal(registration{Digest: in.digest, Size: in.size, Herd: in.herd})
	if err != nil {
		return errs.E(errs.Internal, "register blob", "%w", err)
	}
	_, err = s.cfg.Barn.Propose(ctx, barn.Command{Kind: CmdRegister, Version: 1, Payload: payload, Principal: principal, Time: time.Now()})
	return err
}

// Receive stores a copy from another control node on this node only.
func (s *Store) Receive(ctx context.Context, head *apiv1.UploadBlobRequest, next Source) error {
	return s.receive(ctx, incoming{digest: head.Digest, size: head.Size, offset: head.Offset, temporary: head.Passing}, next)
}

// incoming describes a blob that is being received.
type incoming struct {
	digest, herd string // herd is empty for a copy from another control node
	size, offset int64
	temporary    bool // kept only for TemporaryTTL; the upload cannot be resumed
	registered   bool // already registered, so it needs no grace period
}

func (in incoming) check() error {
	const op = "store blob"
	if in.size < 0 || in.offset < 0 || in.offset > in.size {
		return errs.E(errs.Invalid, op, "offset %d is out of range for a blob of %d bytes", in.offset, in.size).WithField("offset")
	}
	return CheckDigest(op, in.digest)
}

func sizeExceededError(size int64) error {
	return errs.E(errs.Invalid, "store blob", "received more than the declared %d bytes", size).WithField("size").
		WithHint("upload the file again with the correct size; nothing was registered")
}

// receive reads and verifies the content even if this node already has a copy, because a herd must prove that it has
// the content.
func (s *Store) receive(ctx context.Context, in incoming, next Source) (err error) {
	if err := in.check(); err != nil {
		return err
	}
	w, err := s.disk.create(ctx, in.digest, in.herd, in.size, in.offset)
	if err != nil {
		return err
	}
	defer w.Close()
	w.keepFor = s.keepDuration(in)
	defer func() {
		if err != nil && in.temporary {
			err = errors.Join(err, w.abandon())
		}
	}()
	for {
		data, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if _, err := w.Write(data); err != nil {
			return err
		}
	}
	return w.commit()
}

// replicate copies a local blob to other control nodes until a majority has it. It sends to all voters
// concurrently. Members that do not get a copy now pull one in the background later.
func (s *Store) replicate(ctx context.Context, digest string, size int64, temporary bool) (int, error) {
	members := s.cfg.Voters()
	need := len(members)/2 + 1
	copies := 1
	if copies >= need {
		return copies, nil
	}
	type result struct {
		node string
		err  error
	}
	results := make(chan result, len(members))
	var wg sync.WaitGroup
	sctx, cancel := context.WithCancel(ctx)
	defer wg.Wait()
	defer cancel() // runs before the wait, because a majority is enough
	peers := 0
	for _, m := range members {
		if m == s.cfg.Node {
			continue
		}
		peers++
		wg.Go(func() { results <- result{m, s.copyTo(sctx, m, digest, size, temporary)} })
	}
	var lastErr error
	for range peers {
		r := <-results
		if r.err != nil {
			s.log.Warn("failed to copy blob", "digest", digest, "to", r.node, "err", r.err)
			lastErr = errs.Wrap("copy to control node "+r.node, r.err)
			continue
		}
		if copies++; copies >= need {
			return copies, nil
		}
	}
	kind := errs.Unavailable
	if errors.Is(lastErr, errs.Exhausted) {
		kind = errs.Exhausted
	}
	return copies, errs.E(kind, "store blob", "only %d of %d control nodes have a copy of %s, but %d are needed: %w", copies, len(members), digest, need, lastErr).
		WithHint("try again when a majority of the control nodes are up and have free space")
}

// copyTo ensures that another control node has the blob. A temporary blob is usually new, so it is sent without
// first checking whether the node has it.
func (s *Store) copyTo(ctx context.Context, node, digest string, size int64, temporary bool) error {
	conn, err := s.cfg.Peer(node)
	if err != nil {
		return err
	}
	c := apiv1.NewArtifactServiceClient(conn)
	var offset int64
	if !temporary {
		st, err := c.Stat(ctx, &apiv1.StatBlobRequest{Digest: digest, Local: true})
		if err != nil || st.Complete {
			return err
		}
		offset = min(st.Uploaded, size)
	}
	f, _, err := s.Read(ctx, digest, offset, true)
	if err != nil {
		return err
	}
	defer f.Close()
	upload, err := c.Replicate(ctx)
	if err != nil {
		return err
	}
	if err := Send(f, &apiv1.UploadBlobRequest{Digest: digest, Size: size, Offset: offset, Passing: temporary}, upload.Send); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	_, err = upload.CloseAndRecv()
	return err
}

// Send sends the rest of r as upload messages. The first message carries the fields of head. A return value of
// io.EOF means that the receiver closed the stream; the reason is in the receiver's response.
func Send(r io.Reader, head *apiv1.UploadBlobRequest, send func(*apiv1.UploadBlobRequest) error) error {
	buf := make([]byte, min(head.Size+1, ChunkSize))
	msg := head
	for {
		n, err := io.ReadFull(r, buf)
		if n > 0 || msg == head {
			msg.Data = buf[:n]
			if err := send(msg); err != nil {
				return err
			}
			msg = &apiv1.UploadBlobRequest{}
		}
		if errs.IsAny(err, io.EOF, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
