package telemetry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/wake"
)

// A slice's stdout and stderr are stored as byte streams in segment files named "<dir>/<stream>.<offset of first
// byte>". A single splice(2) call moves bytes from the pipe into the segment, so every byte that has left the pipe
// is in the file. Killing the agent therefore never loses or duplicates a byte.
//
// Disk usage is limited: a stream keeps at most logSegments segments of logSegmentBytes each, and the oldest segment
// is removed first. Offsets never reset, so a reader can detect the gap.
const (
	logSegmentBytes = 1 << 20
	logSegments     = 8
	spliceChunk     = 64 << 10
)

// logStream captures one pipe.
type logStream struct {
	dir     string
	stream  string
	herd    string          // for fault injection points; empty if the stream is only being read
	rotated chan<- struct{} // signalled without blocking when a segment fills up; optional

	mu      sync.Mutex
	size    int64         // offset just past the last stored byte
	grown   chan struct{} // closed and replaced whenever size grows or the stream ends
	ended   bool
	current *os.File
	base    int64 // offset of current's first byte
	first   int64 // offset of the oldest stored byte
}

// openLogs creates a slice's log directory, or opens the logs that are already in it.
func openLogs(dir string) (map[string]*logStream, error) {
	err := os.Mkdir(dir, 0o700)
	if errors.Is(err, os.ErrNotExist) {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil && !errors.Is(err, os.ErrExist) {
		return nil, err
	}
	logs := map[string]*logStream{}
	for _, stream := range []string{"stdout", "stderr"} {
		if err == nil { // the directory is new, so it has no segments
			logs[stream] = newLogStream(dir, stream)
			continue
		}
		l, err := openLogStream(dir, stream)
		if err != nil {
			return nil, err
		}
		logs[stream] = l
	}
	return logs, nil
}

func newLogStream(dir, stream string) *logStream {
	return &logStream{dir: dir, stream: stream, grown: make(chan struct{})}
}

// openLogStream opens a stream in dir and positions it at the end of the stored data.
func openLogStream(dir, stream string) (*logStream, error) {
	l := newLogStream(dir, stream)
	segs, err := l.segments()
	if err != nil {
		return nil, err
	}
	if n := len(segs); n > 0 {
		last := segs[n-1]
		fi, err := os.Stat(l.path(last))
		if err != nil {
			return nil, err
		}
		l.first, l.base, l.size = segs[0], last, last+fi.Size()
		// splice(2) rejects files opened with O_APPEND, so seek to the end instead.
		f, err := os.OpenFile(l.path(last), os.O_WRONLY, 0)
		if err != nil {
			return nil, err
		}
		if _, err := f.Seek(0, io.SeekEnd); err != nil {
			f.Close()
			return nil, err
		}
		l.current = f
	}
	return l, nil
}

func (l *logStream) path(base int64) string {
	return filepath.Join(l.dir, l.stream+"."+strconv.FormatInt(base, 10))
}

// segments returns the start offsets of the stored segments in ascending order.
func (l *logStream) segments() ([]int64, error) {
	entries, err := os.ReadDir(l.dir)
	if err != nil {
		return nil, err
	}
	var out []int64
	for _, e := range entries {
		name, num, ok := strings.Cut(e.Name(), ".")
		if !ok || name != l.stream {
			continue
		}
		n, err := strconv.ParseInt(num, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("log segment %s: %w", e.Name(), err)
		}
		out = append(out, n)
	}
	slices.Sort(out)
	return out, nil
}

// capture copies from pipe until all writers have closed it or ctx is done, and then closes pipe. A nil error means
// that the stream is complete.
func (l *logStream) capture(ctx context.Context, pipe *os.File, await func() error) error {
	defer pipe.Close()
	raw, err := pipe.SyscallConn()
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = pipe.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	for {
		if err := await(); err != nil {
			return err
		}
		var n int64
		var serr error
		rerr := raw.Read(func(fd uintptr) bool {
			n, serr = l.splice(int(fd))
			return !errors.Is(serr, unix.EAGAIN)
		})
		switch {
		case rerr != nil:
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return fmt.Errorf("log %s: %w", l.stream, rerr)
		case errors.Is(serr, unix.EINTR):
			continue
		case serr != nil:
			return fmt.Errorf("log %s: %w", l.stream, serr)
		case n == 0:
			l.finish()
			return nil
		}
		l.advance(n)
		if err := fault.Hit("agent.log.moved", l.herd); err != nil {
			return err
		}
	}
}

// splice moves pending bytes from the pipe to the current segment, and returns 0 at EOF. The first segment is
// created only when data arrives, because most slices print nothing.
func (l *logStream) splice(pipe int) (int64, error) {
	if l.current == nil {
		p := []unix.PollFd{{Fd: int32(pipe), Events: unix.POLLIN}}
		switch _, err := unix.Poll(p, 0); {
		case err != nil:
			return 0, os.NewSyscallError("poll", err)
		case p[0].Revents == 0:
			return 0, unix.EAGAIN
		case p[0].Revents&unix.POLLIN == 0:
			return 0, nil
		}
	}
	if err := l.rotate(); err != nil {
		return 0, err
	}
	n, err := unix.Splice(pipe, nil, int(l.current.Fd()), nil, spliceChunk, unix.SPLICE_F_NONBLOCK)
	return n, os.NewSyscallError("splice", err)
}

func (l *logStream) advance(n int64) {
	l.mu.Lock()
	l.size += n
	wake.All(&l.grown)
	l.mu.Unlock()
}

// written returns the number of bytes that the slice has written to the stream.
func (l *logStream) written() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.size
}

// oldest returns the offset of the first byte that is still stored.
func (l *logStream) oldest() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first
}

// finish marks the stream as complete, so that readers following it return.
func (l *logStream) finish() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return
	}
	l.ended = true
	if l.current != nil {
		l.current.Close()
		l.current = nil
	}
	close(l.grown)
}

// rotate starts a new segment if there is none or the current one is full, and removes the oldest segments beyond
// logSegments.
func (l *logStream) rotate() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.current != nil && l.size-l.base < logSegmentBytes {
		return nil
	}
	f, err := os.OpenFile(l.path(l.size), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	first := l.current == nil && l.size == 0
	if l.current != nil {
		l.current.Close()
	}
	l.current, l.base = f, l.size
	if first {
		return nil
	}
	segs, err := l.segments()
	if err != nil {
		return err
	}
	for len(segs) > logSegments {
		if err := os.Remove(l.path(segs[0])); err != nil {
			return err
		}
		segs = segs[1:]
		l.first = segs[0]
	}
	wake.Up(l.rotated)
	return nil
}

// read calls fn with consecutive chunks of the stream and their offsets, starting at offset. If follow is set, it
// waits for more data until the stream ends or ctx is done. The first chunk may start after offset if older segments
// have been removed.
func (l *logStream) read(ctx context.Context, offset int64, follow bool, fn func(data []byte, offset int64) error) error {
	buf := make([]byte, spliceChunk)
	for {
		l.mu.Lock()
		size, ended, grown := l.size, l.ended, l.grown
		l.mu.Unlock()
		for offset < size {
			n, start, err := l.readAt(buf, offset)
			if err != nil {
				return err
			}
			if n == 0 {
				break
			}
			if err := fn(buf[:n], start); err != nil {
				return err
			}
			offset = start + int64(n)
		}
		if ended || !follow {
			return nil
		}
		select {
		case <-grown:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// readUpTo returns at most limit stored bytes from offset onward, and the offset at which they actually start.
func (l *logStream) readUpTo(ctx context.Context, offset int64, limit int) (text []byte, start int64, err error) {
	errStop := errors.New("enough")
	start = offset
	remaining := l.written() - offset
	if remaining <= 0 {
		return nil, start, nil
	}
	text = make([]byte, 0, min(remaining, int64(limit)))
	err = l.read(ctx, offset, false, func(data []byte, chunkOffset int64) error {
		if len(text) == 0 {
			start = chunkOffset
		} else if chunkOffset != start+int64(len(text)) {
			return errStop // the bytes in between were removed during the read
		}
		if text = append(text, data[:min(len(data), limit-len(text))]...); len(text) == limit {
			return errStop
		}
		return nil
	})
	if errors.Is(err, errStop) {
		err = nil
	}
	return text, start, err
}

// modTime returns the modification time of the segment that contains offset.
func (l *logStream) modTime(offset int64) (time.Time, error) {
	segs, err := l.segments()
	if err != nil {
		return time.Time{}, err
	}
	i, found := slices.BinarySearch(segs, offset)
	if !found {
		i--
	}
	if i < 0 {
		return time.Time{}, os.ErrNotExist
	}
	fi, err := os.Stat(l.path(segs[i]))
	if err != nil {
		return time.Time{}, err
	}
	return fi.ModTime(), nil
}

// readAt reads from the segment that contains offset. If that segment has been removed, it reads from the oldest
// remaining segment.
func (l *logStream) readAt(buf []byte, offset int64) (n int, start int64, err error) {
	segs, err := l.segments()
	if err != nil || len(segs) == 0 {
		return 0, offset, err
	}
	i, found := slices.BinarySearch(segs, offset)
	if !found && i > 0 {
		i--
	}
	base := segs[i]
	start = max(offset, base)
	f, err := os.Open(l.path(base))
	if errors.Is(err, os.ErrNotExist) { // removed by rotate since it was listed
		return l.readAt(buf, offset)
	}
	if err != nil {
		return 0, offset, err
	}
	defer f.Close()
	n, err = f.ReadAt(buf, start-base)
	if errors.Is(err, io.EOF) {
		err = nil
		if n == 0 && i+1 < len(segs) { // offset is exactly on a segment boundary
			return l.readAt(buf, segs[i+1])
		}
	}
	return n, start, err
}
