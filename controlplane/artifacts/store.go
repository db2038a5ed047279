package artifacts

import (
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
)

// Config is what a Store needs. Everything without "optional" is required.
type Config struct {
	Dir  string // of the blob files; made if absent
	Node string // this control node
	Barn *barn.Barn
	// Members names the control nodes of the Raft group, this one among them. It lists every
	// member, also those that Peer cannot reach.
	Members func() []string
	// Peer connects to another control node as this one.
	Peer func(node string) (grpc.ClientConnInterface, error)
	// Leader connects to the control node that leads. It is not called while this one does.
	Leader func() (node string, conn grpc.ClientConnInterface, err error)
	// Keys returns the cluster's secret at KeysPath. It is called only if there is an S3 store.
	Keys func(barn.View) ([]byte, error)
	// MaxPut is that of bucket.Bucket; optional, for tests.
	MaxPut int64
	// Reserve is how many bytes of the disk stay free beside those that Barn needs; optional, 64 MiB.
	Reserve uint64
	// Grace is how old an unreferenced blob must be to be collected; optional, 1 h.
	Grace time.Duration
	// Passing replaces the scaled PassingFor; optional, for tests.
	Passing   time.Duration
	TimeScale float64      // multiplies every timeout; optional, 1
	Log       *slog.Logger // optional
}

// ChunkSize is how much one message of an upload or download carries.
const ChunkSize = 512 << 10

// Store is the blob store of one control node. All methods are safe for concurrent use.
type Store struct {
	cfg  Config
	disk *disk
	ages ages
	log  *slog.Logger

	holds    holds
	failures failures

	client  bucket.Client
	objects doubts // in the S3 store, on the leader

	reserving sync.Mutex
	reserved  map[*reservation]bool
	passed    map[string]map[string]passed // by digest and herd
}

// New opens the store's directory.
func New(cfg Config) (*Store, error) {
	if cfg.Reserve == 0 {
		cfg.Reserve = 64 << 20
	}
	if cfg.Grace == 0 {
		cfg.Grace = time.Hour
	}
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
	s := &Store{cfg: cfg, disk: d, log: cfg.Log, reserved: map[*reservation]bool{}, passed: map[string]map[string]passed{}}
	s.failures.reset(0)
	d.idle = s.scaled(uploadIdle)
	return s, nil
}

func (s *Store) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * s.cfg.TimeScale)
}

// Held returns the size of this node's own copy, false if it has none.
func (s *Store) Held(digest string) (int64, bool, error) {
	if err := CheckDigest("read blob", digest); err != nil {
		return 0, false, err
	}
	return s.disk.size(digest)
}

// Promise is Held for another control node that is about to count this copy: it stays at
// least for the grace period.
func (s *Store) Promise(digest string) (int64, bool, error) {
	if err := CheckDigest("promise blob", digest); err != nil {
		return 0, false, err
	}
	return s.disk.promise(digest, s.cfg.Grace)
}

// Received returns how many bytes of a herd's unfinished upload this node has; herd "": of a copy
// that another control node sends.
func (s *Store) Received(digest, herd string) int64 { return s.disk.received(digest, herd) }

// Source yields the bytes of an upload; io.EOF ends it.
type Source func() ([]byte, error)

// SourceOf yields the bytes of r, which has about size of them.
func SourceOf(r io.Reader, size int64) Source {
	buf := make([]byte, min(size+1, ChunkSize))
	return func() ([]byte, error) {
		n, err := r.Read(buf)
		if n > 0 {
			err = nil // The next call has it again.
		}
		return buf[:n], err
	}
}

// Upload receives a blob from offset, checks it, copies it to a majority of the control
// nodes or passes it on to the S3 store, and registers it for herd, all before it returns. It
// returns how many control nodes hold it. principal stands in the audit record.
//
// Errors: Corrupt (digest), Invalid (size), Conflict (offset), Exhausted (disk of this
// node, or of too many others), Unavailable (no majority).
func (s *Store) Upload(ctx context.Context, principal, herd, digest string, size, offset int64, next Source) (int, error) {
	in := incoming{digest: digest, herd: herd, size: size, offset: offset}
	copies, err := s.store(ctx, in, next)
	if err != nil {
		return copies, err
	}
	return copies, s.register(ctx, principal, in)
}

// store makes an upload durable, and returns how many control nodes hold it.
func (s *Store) store(ctx context.Context, in incoming, next Source) (int, error) {
	b, err := s.target(ctx)
	if err != nil {
		return 0, err
	}
	if b != nil {
		return 0, s.relay(ctx, b, in, next)
	}
	if err := s.receive(ctx, in, next); err != nil {
		return 0, err
	}
	copies, err := s.replicate(ctx, in.digest, in.size, in.passing)
	if err != nil || !in.passing {
		return copies, err
	}
	// The caller counts the time from the answer, and copying may have taken long.
	if _, held, err := s.disk.promise(in.digest, s.PassingFor()); err != nil || held {
		return copies, err
	}
	return 0, errs.E(errs.Unavailable, "store blob", "copying %s took longer than it is kept", in.digest).WithHint("try again")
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
	return s.receive(ctx, incoming{digest: head.Digest, size: head.Size, offset: head.Offset, passing: head.Passing}, next)
}

// incoming describes a blob that is being received.
type incoming struct {
	digest, herd string // herd is empty for a copy from another control node
	size, offset int64
	passing      bool // it is kept for PassingFor, and not resumed
	registered   bool // it needs no time to be registered
}

func (in incoming) check() error {
	const op = "store blob"
	if in.size < 0 || in.offset < 0 || in.offset > in.size {
		return errs.E(errs.Invalid, op, "offset %d of %d bytes", in.offset, in.size).WithField("offset")
	}
	return CheckDigest(op, in.digest)
}

func tooLong(size int64) error {
	return errs.E(errs.Invalid, "store blob", "more than the announced %d bytes came", size).WithField("size").
		WithHint("nothing was registered; upload the file again with its true size")
}

// receive reads and checks the content even if a copy is here: who sends it for a herd proves to
// have it.
func (s *Store) receive(ctx context.Context, in incoming, next Source) (err error) {
	if err := in.check(); err != nil {
		return err
	}
	w, err := s.disk.create(ctx, in.digest, in.herd, in.size, in.offset)
	if err != nil {
		return err
	}
	defer w.Close()
	w.keep = s.keepOf(in)
	defer func() {
		if err != nil && in.passing {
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

// replicate copies a blob of this node to others until a majority holds it. All members
// are tried at once; the rest of the copies arrive by the background pull if they fail.
func (s *Store) replicate(ctx context.Context, digest string, size int64, passing bool) (int, error) {
	members := s.cfg.Members()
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
	defer cancel() // before the wait: a majority is enough
	others := 0
	for _, m := range members {
		if m == s.cfg.Node {
			continue
		}
		others++
		wg.Go(func() { results <- result{m, s.copyTo(sctx, m, digest, size, passing)} })
	}
	var last error
	for range others {
		r := <-results
		if r.err != nil {
			s.log.Warn("blob not copied", "digest", digest, "to", r.node, "err", r.err)
			last = errs.Wrap("copy to control node "+r.node, r.err)
			continue
		}
		if copies++; copies >= need {
			return copies, nil
		}
	}
	kind := errs.Unavailable
	if errors.Is(last, errs.Exhausted) {
		kind = errs.Exhausted
	}
	return copies, errs.E(kind, "store blob", "%d of %d control nodes have a copy of %s, %d are needed: %w", copies, len(members), digest, need, last).
		WithHint("try again when a majority of the control nodes is up and has space")
}

// copyTo makes sure that another control node holds the blob. A passing blob is sent without asking: it is new as a rule.
func (s *Store) copyTo(ctx context.Context, node, digest string, size int64, passing bool) error {
	conn, err := s.cfg.Peer(node)
	if err != nil {
		return err
	}
	c := apiv1.NewArtifactServiceClient(conn)
	var at int64
	if !passing {
		st, err := c.Stat(ctx, &apiv1.StatBlobRequest{Digest: digest, Local: true})
		if err != nil || st.Complete {
			return err
		}
		at = min(st.Uploaded, size)
	}
	f, err := s.disk.open(digest)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Seek(at, io.SeekStart); err != nil {
		return err
	}
	up, err := c.Replicate(ctx)
	if err != nil {
		return err
	}
	if err := Send(f, &apiv1.UploadBlobRequest{Digest: digest, Size: size, Offset: at, Passing: passing}, up.Send); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	_, err = up.CloseAndRecv()
	return err
}

// Send writes what is left of r as the messages of an upload, the first with head's
// fields. io.EOF: the other side ended the stream, and its answer says why.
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
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
