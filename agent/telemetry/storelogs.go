package telemetry

import (
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/agent/statedisk"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/wake"
	"github.com/runink/runink/slice/keeper"
)

// storedMarker is created in a log's directory once the control plane has stored or rejected the log.
const storedMarker = "stored"

// logChunk is the payload size of one StoreLog message.
const logChunk = 256 << 10

// uploadQueue lists the finished slices whose logs still have to be stored with their runs. A new agent rebuilds it
// from the log directories.
type uploadQueue struct {
	mu   sync.Mutex
	ids  []string
	wake chan struct{} // capacity 1
}

func (u *uploadQueue) add(ids ...string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ids = append(u.ids, ids...)
	wake.Up(u.wake)
}

// next removes and returns the oldest ID, waiting if the queue is empty.
func (u *uploadQueue) next(ctx context.Context) (string, error) {
	for {
		u.mu.Lock()
		if len(u.ids) > 0 {
			id := u.ids[0]
			u.ids = u.ids[1:]
			u.mu.Unlock()
			return id, nil
		}
		u.mu.Unlock()
		select {
		case <-u.wake:
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}

// Store uploads the logs of finished slices one at a time, until ctx is done. Their exits are already recorded,
// so nothing waits for the uploads.
func (ls *Logs) Store(ctx context.Context) {
	if err := ls.queueUnstoredLogs(); err != nil {
		ls.cfg.Log.Error("cannot find logs left by a previous agent; will retry at the next start", "err", err)
	}
	b := retry.Jittered(ls.cfg.Node.Scaled(time.Second), ls.cfg.Node.Scaled(time.Minute))
	for {
		id, err := ls.logUploads.next(ctx)
		if err != nil {
			return
		}
		err = ls.storeLog(ctx, id)
		if errors.Is(err, errs.Invalid) { // retrying would fail the same way
			ls.cfg.Log.Error("failed to store log; it remains only on this node", "slice", id, "err", err)
			err = ls.markStored(id)
		}
		if err == nil {
			b.Reset()
			continue
		}
		if ctx.Err() != nil {
			return // the next agent resumes the upload
		}
		ls.cfg.Log.Warn("failed to store log; will retry", "slice", id, "err", err)
		ls.logUploads.add(id)
		if b.Wait(ctx) != nil {
			return
		}
	}
}

// queueUnstoredLogs queues the logs that previous agents did not store, including those from earlier boots.
func (ls *Logs) queueUnstoredLogs() error {
	entries, err := os.ReadDir(filepath.Join(ls.cfg.Dir, "logs"))
	if err != nil {
		return statedisk.IgnoreNotExist(err)
	}
	for _, e := range entries {
		// If the attempt still exists, its log is queued when the attempt is forgotten.
		if _, err := os.Lstat(filepath.Join(ls.cfg.Dir, "attempts", e.Name())); !errors.Is(err, os.ErrNotExist) {
			continue
		}
		files, err := os.ReadDir(filepath.Join(ls.cfg.Dir, "logs", e.Name()))
		if err != nil {
			return err
		}
		stored := slices.ContainsFunc(files, func(f os.DirEntry) bool { return f.Name() == storedMarker })
		if id, err := url.PathUnescape(e.Name()); err == nil && len(files) > 0 && !stored {
			ls.logUploads.add(id)
		}
	}
	return nil
}

func (ls *Logs) markStored(id string) error {
	return statedisk.IgnoreNotExist(os.WriteFile(filepath.Join(ls.logDir(id), storedMarker), nil, 0o600))
}

// storeLog uploads a slice's log unless it is empty or already stored. If the log no longer exists here, or the
// control plane returns NotFound, the log counts as stored.
func (ls *Logs) storeLog(ctx context.Context, id string) error {
	if _, err := os.Lstat(filepath.Join(ls.logDir(id), storedMarker)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	run, slice, epoch, err := keeper.ParseKey(id)
	if err != nil {
		return errs.E(errs.Invalid, "store log", "%w", err)
	}
	f, err := os.OpenFile(filepath.Join(ls.cfg.Dir, "packed-log"), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	defer os.Remove(f.Name()) // if this fails, the next upload truncates the file
	head := &apiv1.StoreLogRequest{Key: &apiv1.SliceKey{Run: run, Slice: slice, Epoch: epoch}}
	err = ls.packLog(ctx, id, f, head)
	if err == nil && head.Size > 0 {
		err = sendLog(ctx, apiv1.NewAgentServiceClient(ls.cfg.Node.API()), f, head)
	}
	if err != nil && !errors.Is(err, errs.NotFound) {
		return err
	}
	return ls.markStored(id)
}

// packLog writes the retained data of both streams to f, compressing each stream separately, and describes the
// result in head.
func (ls *Logs) packLog(ctx context.Context, id string, f *os.File, head *apiv1.StoreLogRequest) error {
	sum := sha256.New()
	out := &countingWriter{w: io.MultiWriter(f, sum)}
	for _, name := range []string{"stdout", "stderr"} {
		l, err := ls.findLog(id, name)
		if err != nil {
			return err
		}
		if l.size == 0 {
			continue
		}
		s := &apiv1.StoredStream{Stream: name, Offset: -1}
		startSize := out.n
		z, err := gzip.NewWriterLevel(out, gzip.BestSpeed) // keep the CPU cost on the node low
		if err != nil {
			return err
		}
		errRemoved := errs.E(errs.Unavailable, "pack log", "part of the log was removed while it was being read")
		if err := l.read(ctx, 0, false, func(data []byte, offset int64) error {
			if s.Offset < 0 {
				s.Offset = offset
			}
			if offset != s.Offset+s.Bytes {
				return errRemoved
			}
			s.Bytes += int64(len(data))
			_, err := z.Write(data)
			return err
		}); err != nil {
			return err
		}
		if s.Offset+s.Bytes != l.size {
			return errRemoved
		}
		if err := z.Close(); err != nil {
			return err
		}
		s.Packed = out.n - startSize
		head.Streams = append(head.Streams, s)
	}
	head.Size, head.Digest = out.n, blobdir.Digest(sum)
	return nil
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}

// sendLog uploads a packed log.
func sendLog(ctx context.Context, api apiv1.AgentServiceClient, f *os.File, head *apiv1.StoreLogRequest) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := api.StoreLog(ctx)
	if err != nil {
		return err
	}
	buf := make([]byte, logChunk)
	r := io.NewSectionReader(f, 0, head.Size)
	m := head
	for {
		n, err := io.ReadFull(r, buf)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		m.Data = buf[:n]
		if stream.Send(m) != nil {
			break // CloseAndRecv returns the cause
		}
		m = &apiv1.StoreLogRequest{}
	}
	_, err = stream.CloseAndRecv()
	return err
}
