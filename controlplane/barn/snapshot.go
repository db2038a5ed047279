package barn

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
)

// A snapshot consists of:
//   - the magic (7 bytes) and the format (1 byte)
//   - the log index (8 bytes, big-endian)
//   - in format 2 and later, the state version record, prefixed with its uvarint length
//   - each key and its value in ascending key order, both prefixed with their uvarint lengths
//   - a zero length, followed by the number of keys (8 bytes)
//   - the SHA-256 of all of the above except the log index
//
// The state version comes before the keys so that a release that does not support it fails early, and can report
// which release is required.
//
// The checksum excludes the log index because the index can change. When an operator restores a backup, the same
// content becomes the state at a new index (see snapshotStore).
const (
	snapshotMagic  = "RKBARN\x00"
	snapshotHeader = len(snapshotMagic) + 1 + 8
	maxValueBytes  = 1 << 30
)

// writeSnapshot writes s to w.
func writeSnapshot(w io.Writer, s *state) error {
	bw := bufio.NewWriterSize(w, 64<<10)
	sum := sha256.New()
	hashed := io.MultiWriter(bw, sum)
	version, versioned := s.kv.Get(versionKey)
	format := formatOf(versioned)
	if _, err := hashed.Write(append([]byte(snapshotMagic), format)); err != nil {
		return err
	}
	if _, err := bw.Write(binary.BigEndian.AppendUint64(nil, s.index)); err != nil {
		return err
	}
	var buf, val []byte
	var err error
	if versioned {
		if _, err := hashed.Write(append(binary.AppendUvarint(nil, uint64(len(version.Data))), version.Data...)); err != nil {
			return err
		}
	}
	n := uint64(0)
	s.kv.Scan(func(k string, v Value) bool {
		val = appendValue(val[:0], v)
		buf = binary.AppendUvarint(buf[:0], uint64(len(k)))
		buf = append(buf, k...)
		buf = binary.AppendUvarint(buf, uint64(len(val)))
		buf = append(buf, val...)
		_, err = hashed.Write(buf)
		n++
		return err == nil
	})
	if err != nil {
		return err
	}
	if _, err := hashed.Write(binary.BigEndian.AppendUint64([]byte{0}, n)); err != nil {
		return err
	}
	if _, err := bw.Write(sum.Sum(nil)); err != nil {
		return err
	}
	return bw.Flush()
}

// readSnapshot is the inverse of writeSnapshot. It treats its input as untrusted. It returns errs.Corrupt for an
// invalid stream, and errs.Unimplemented for a snapshot from a later release.
func readSnapshot(r io.Reader) (*state, error) {
	s, err := parseSnapshot(bufio.NewReaderSize(r, 64<<10))
	if errors.Is(err, errs.Unimplemented) {
		return nil, err
	}
	if err != nil {
		return nil, errs.E(errs.Corrupt, "read snapshot", "%w", err).WithHint("use another copy of the snapshot")
	}
	return s, nil
}

func parseSnapshot(r *bufio.Reader) (*state, error) {
	sr := &hashingReader{r: r, sum: sha256.New()}
	head := make([]byte, len(snapshotMagic)+1)
	if _, err := io.ReadFull(sr, head); err != nil {
		return nil, truncatedError(err)
	}
	format := head[len(snapshotMagic)]
	if string(head[:len(snapshotMagic)]) != snapshotMagic || format == 0 {
		return nil, fmt.Errorf("unknown magic bytes %x", head)
	}
	var num [8]byte
	if _, err := io.ReadFull(r, num[:]); err != nil { // the index is not part of the checksum
		return nil, truncatedError(err)
	}
	var version []byte
	if format > 1 {
		n, err := binary.ReadUvarint(sr)
		if err != nil {
			return nil, truncatedError(err)
		}
		if version, err = readBytes(sr, n, maxVersionBytes); err != nil {
			return nil, fmt.Errorf("state version: %w", err)
		}
		v, err := parseVersion(version)
		if err != nil {
			return nil, err
		}
		if err := v.checkSupported("the snapshot"); err != nil {
			return nil, err
		}
	}
	s := &state{kv: newMap(), index: binary.BigEndian.Uint64(num[:])}
	lastKey := ""
	for {
		n, err := binary.ReadUvarint(sr)
		if err != nil {
			return nil, truncatedError(err)
		}
		if n == 0 {
			break
		}
		key, err := readBytes(sr, n, maxRequestKey)
		if err != nil {
			return nil, fmt.Errorf("key after %.80q: %w", lastKey, err)
		}
		if string(key) <= lastKey {
			return nil, fmt.Errorf("key %.80q is out of order", key)
		}
		lastKey = string(key)
		if n, err = binary.ReadUvarint(sr); err != nil {
			return nil, truncatedError(err)
		}
		val, err := readBytes(sr, n, maxValueBytes)
		if err != nil {
			return nil, fmt.Errorf("value of %.80q: %w", lastKey, err)
		}
		v, err := decodeValue(val)
		if err != nil {
			return nil, fmt.Errorf("value of %.80q: %w", lastKey, err)
		}
		s.kv.Set(lastKey, v)
	}
	if _, err := io.ReadFull(sr, num[:]); err != nil {
		return nil, truncatedError(err)
	}
	if n := binary.BigEndian.Uint64(num[:]); n != uint64(s.kv.Len()) {
		return nil, fmt.Errorf("snapshot contains %d keys, but its trailer specifies %d", s.kv.Len(), n)
	}
	want := sr.sum.Sum(nil)
	got := make([]byte, sha256.Size)
	if _, err := io.ReadFull(r, got); err != nil {
		return nil, truncatedError(err)
	}
	if !bytes.Equal(got, want) {
		return nil, errors.New("checksum mismatch")
	}
	if _, err := r.ReadByte(); err != io.EOF {
		return nil, errors.New("unexpected data after the end of the snapshot")
	}
	if v, ok := s.kv.Get(versionKey); ok != (format > 1) || !bytes.Equal(v.Data, version) {
		return nil, errors.New("the state version in the header does not match the content")
	}
	s.offset = uintAt(s.kv, offsetKey)
	return s, nil
}

// maxRequestKey is the length of the longest possible key. This includes the internal keys that consist of a
// principal and a request ID.
const maxRequestKey = max(maxKeyBytes, len(requestPrefix)+2*maxNameBytes+16)

// readBytes reads n bytes. n is untrusted, so a large buffer grows only as the data arrives.
func readBytes(r io.Reader, n uint64, limit int) ([]byte, error) {
	if n > uint64(limit) {
		return nil, fmt.Errorf("length of %d bytes exceeds the limit of %d", n, limit)
	}
	if n <= 64<<10 {
		b := make([]byte, n)
		if _, err := io.ReadFull(r, b); err != nil {
			return nil, truncatedError(err)
		}
		return b, nil
	}
	var b bytes.Buffer
	if _, err := io.CopyN(&b, r, int64(n)); err != nil {
		return nil, truncatedError(err)
	}
	return b.Bytes(), nil
}

func truncatedError(err error) error {
	if errs.IsAny(err, io.EOF, io.ErrUnexpectedEOF) {
		return errors.New("snapshot is truncated")
	}
	return err
}

type hashingReader struct {
	r   *bufio.Reader
	sum hash.Hash
}

func (s *hashingReader) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	s.sum.Write(p[:n])
	return n, err
}

func (s *hashingReader) ReadByte() (byte, error) {
	c, err := s.r.ReadByte()
	if err == nil {
		s.sum.Write([]byte{c})
	}
	return c, err
}

// Snapshot implements raft.FSM. It flushes the tables first, because Raft truncates its log after a snapshot, and
// any unflushed change must still be in the log at the next start.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := fault.Hit("barn.snapshot.before"); err != nil {
		return nil, err
	}
	if f.delivered < f.applied { // Raft would label the snapshot with an index that is older than its content.
		return nil, fmt.Errorf("the log has been replayed up to entry %d of %d", f.delivered, f.applied)
	}
	if err := f.tryFlush(); err != nil { // Return instead of exiting the goroutine, because Raft waits for the result even if the replica has failed.
		err = errs.Wrap("write tables", err)
		if errors.Is(err, unix.ENOSPC) { // not fatal; Raft retries later
			return nil, err
		}
		return nil, f.report(err)
	}
	return &fsmSnapshot{f.published.Load()}, nil
}

type fsmSnapshot struct{ s *state }

// Persist implements raft.FSMSnapshot.
func (s *fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := fault.Hit("barn.snapshot.persist"); err != nil {
		return err
	}
	if err := writeSnapshot(sink, s.s); err != nil {
		return err
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot. It does nothing, because the state is garbage collected.
func (s *fsmSnapshot) Release() {}

// Restore implements raft.FSM. Raft calls it when the leader has sent a snapshot, and for restoreAsSnapshot.
// The tables are durable when it returns. If the process exits before then, Open finds a snapshot that is newer than
// the tables, and restores it.
func (f *fsm) Restore(r io.ReadCloser) error {
	s, err := readSnapshot(r)
	if errors.Is(err, errs.Unimplemented) { // fatal, because the leader would resend the snapshot forever
		f.fail(err)
	}
	if err != nil {
		return err
	}
	f.delivered = s.index
	if s.index <= f.applied {
		return nil // a late snapshot whose entries have all been applied already
	}
	if err := f.replace(s); err != nil {
		f.fail(errs.Wrap("restore snapshot", err))
	}
	return nil
}

// replace makes s the state, in the tables and in memory, and ends all watches.
func (f *fsm) replace(s *state) error {
	f.tables.writeMu.Lock()
	defer f.tables.writeMu.Unlock()
	if err := fault.Hit("barn.restore.before"); err != nil {
		return err
	}
	if err := f.tables.replace(s); err != nil {
		return err
	}
	kv := s.kv
	if kv.bytes >= f.tables.memoryLimit {
		stored, err := f.tables.version()
		if err != nil {
			return err
		}
		kv = newLayeredMap(stored)
	}
	f.mu.Lock()
	f.dirty, f.unflushed = map[string]struct{}{}, 0
	f.setState(kv, s.index)
	f.mu.Unlock()
	f.ring.reset(f.applied + f.offset)
	return fault.Hit("barn.restore.after")
}
