package keeper

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/netpol"
)

// records is what of the keeper's memory survives its process: one file per slice that runs
// or whose exit is not acknowledged. They hold no secrets.
type records struct{ dir string }

type record struct {
	Slice  Slice  `json:"slice"`
	HostIf string `json:"host_if,omitempty"`
}

func (r records) path(id string) string {
	sum := sha256.Sum256([]byte(id))
	return filepath.Join(r.dir, hex.EncodeToString(sum[:16])+".json")
}

// put replaces a record. No fsync: the folder is on a tmpfs, and after a power cut nothing
// runs anyway.
func (r records) put(rec *record) error {
	b, err := json.Marshal(rec)
	if err != nil {
		return err
	}
	p := r.path(rec.Slice.ID)
	// Package os would make twice as many system calls, and every launch waits for them.
	fd, err := unix.Open(p+".new", unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC|unix.O_CLOEXEC, 0o600)
	if err == nil {
		var n int
		if n, err = unix.Write(fd, b); err == nil && n < len(b) {
			err = io.ErrShortWrite
		}
		err = errors.Join(err, unix.Close(fd))
	}
	if err == nil {
		err = unix.Rename(p+".new", p)
	}
	if err != nil {
		return &os.PathError{Op: "write", Path: p, Err: err}
	}
	return nil
}

// blank is an empty file that was opened ahead, in which a launch records its slice with one system call.
type blank struct{ *os.File }

func (r records) blank(name string) (blank, error) {
	f, err := os.OpenFile(filepath.Join(r.dir, name+".json"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	return blank{f}, err
}

func (b blank) fill(rec *record) error { return json.NewEncoder(b).Encode(rec) }

// adopt gives a blank that was filled the name of its slice's record.
func (r records) adopt(b blank, id string) error {
	return errors.Join(os.Rename(b.Name(), r.path(id)), b.Close())
}

func (b blank) discard() error {
	if b.File == nil {
		return nil
	}
	return errors.Join(os.Remove(b.Name()), b.Close())
}

func (r records) remove(id string) error {
	err := os.Remove(r.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (r records) load() ([]*record, error) {
	names, err := filepath.Glob(filepath.Join(r.dir, "*.json"))
	if err != nil {
		return nil, err
	}
	var out []*record
	for _, n := range names {
		b, err := os.ReadFile(n)
		if err != nil {
			return nil, err
		}
		if len(b) == 0 { // a blank
			if err := os.Remove(n); err != nil {
				return nil, err
			}
			continue
		}
		rec := &record{}
		if err := json.Unmarshal(b, rec); err != nil || rec.Slice.ID == "" {
			return nil, errs.E(errs.Corrupt, "", "record %s: %w", n, err).WithHint("remove the file")
		}
		if err := os.Rename(n, r.path(rec.Slice.ID)); err != nil { // a blank that was not adopted has another name
			return nil, err
		}
		out = append(out, rec)
	}
	return out, nil
}

// recoverRecords takes over what a dead keeper remembered. Its processes are gone: the
// cgroups were swept, and they die with the thread that cloned them.
func (k *Keeper) recoverRecords() error {
	recs, err := k.records.load()
	if err != nil {
		return err
	}
	for _, rec := range recs {
		if rec.HostIf != "" {
			if err := netpol.DeleteLink(rec.HostIf); err != nil {
				return err
			}
		}
		v := rec.Slice
		s := &slice{
			spec:    LaunchSpec{ID: v.ID, Run: v.Run, Slice: v.Slice, Epoch: v.Epoch, Herd: v.Herd},
			started: v.Started, uid: v.UID, exit: v.Exit, built: closed(), done: closed(),
		}
		if s.exit == nil {
			s.exit = &Exit{
				Reason: ReasonLost, Code: -1, Detail: "the keeper died",
				Started: v.Started, Ended: time.Now(),
			}
			if err := k.records.put(s.record()); err != nil {
				return err
			}
		}
		k.slices[v.ID] = s
		k.seen(&s.spec)
	}
	return nil
}

func closed() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}
