package agent

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

const recordFile = "record.json"

// save appends the changes since the last save to the record file. The caller must hold t.mu.
func (t *attempt) save() error {
	b, err := json.Marshal(t.rec.Diff(&t.saved))
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(t.dir, recordFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	b = append(b, '\n')
	if t.savedSize == 0 {
		err = f.Truncate(0) // discard a corrupt record, or a record left by a failed startAssignment
	}
	if err == nil {
		_, err = f.WriteAt(b, t.savedSize)
	}
	if err != nil {
		err = errors.Join(err, f.Truncate(t.savedSize)) // remove a partial line, for example after a full disk
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	t.saved, t.savedSize = t.rec, t.savedSize+int64(len(b))
	return nil
}

// reserveRecord allocates disk space for the rest of a job's record. A job writes its output elsewhere, so it should
// keep its result if this disk fills up while it runs.
func (t *attempt) reserveRecord() {
	const reserve = 32 << 10
	f, err := os.OpenFile(filepath.Join(t.dir, recordFile), os.O_WRONLY, 0)
	if err == nil {
		err = errors.Join(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, t.savedSize, reserve), f.Close())
	}
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		t.log.Warn("cannot reserve space for the attempt record", "err", err)
	}
}

// load reads the record that a previous agent left behind. A truncated last line is discarded, which is safe because
// the agent died before it acted on that change.
//
// It returns fs.ErrNotExist if the file holds no complete line, and Corrupt if the file is not a valid record.
func (t *attempt) load() error {
	path := filepath.Join(t.dir, recordFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	for {
		var n workload.Record
		err := dec.Decode(&n)
		if errs.IsAny(err, io.EOF, io.ErrUnexpectedEOF) {
			break
		}
		if err != nil {
			return errs.E(errs.Corrupt, "read record", "after byte %d: %w", t.savedSize, err)
		}
		t.rec.Merge(&n)
		t.saved, t.savedSize = t.rec, dec.InputOffset()
	}
	if t.savedSize == 0 {
		return fs.ErrNotExist
	}
	return os.Truncate(path, t.savedSize)
}

func (t *attempt) assignment() (*apiv1.SliceAssignment, error) {
	as := &apiv1.SliceAssignment{}
	if err := protojson.Unmarshal(t.rec.Assignment, as); err != nil {
		return nil, fmt.Errorf("record of %s: %w", t.id, err)
	}
	return as, nil
}
