package annotations

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
)

// A run that never ends has annotations at each checkpoint. They are appended to its newest batch, whose blobs the leader
// joins, so that Barn does not grow with the checkpoints and each annotation keeps its id.
const (
	growing service.Table[growth] = "/annotation/growing/" // by RUN/BATCH

	growsFor = time.Hour
	growsTo  = 4 << 20
	fewBlobs = 16
)

// growth names a batch that may still get rows, or whose blobs are not joined yet.
type growth struct {
	Run   string `json:"run"`
	ID    int64  `json:"id"`
	Bytes int64  `json:"bytes"`
}

func (g growth) key() string { return g.Run + "/" + batchKey(g.ID) }

// grow stores the annotations of one checkpoint, which have so many bytes.
func grow(tx *barn.Tx, now time.Time, part *batch, size int64) error {
	if _, database := tx.Get(string(settings)); database {
		return index(tx, now, []*batch{part})
	}
	var g growth
	err := growing.Each(tx, part.Run+"/", func(newest growth) bool { g = newest; return false })
	b, found, getErr := batches.Get(tx, batchKey(g.ID))
	if err := cmp.Or(err, getErr); err != nil {
		return err
	}
	if g.Bytes += size; found && b.Digest != "" && g.Bytes <= growsTo {
		b.More, b.Rows = append(b.More, part.Digest), b.Rows+part.Rows
		err = b.put(tx)
	} else {
		err = index(tx, now, []*batch{part})
		g = growth{part.Run, part.ID, size}
	}
	return cmp.Or(err, growing.Put(tx, g.key(), g))
}

// joining replaces the first blobs of a batch by one.
type joining struct {
	Of     growth   `json:"of"`
	Old    []string `json:"old,omitempty"`
	Digest string   `json:"digest,omitempty"`
	Size   int64    `json:"size,omitempty"`
	Close  bool     `json:"close,omitempty"`
}

func join(tx *barn.Tx, m barn.Meta, j joining) (any, error) {
	b, found, err := batches.Get(tx, batchKey(j.Of.ID))
	if n := len(j.Old); found && n > 0 && len(b.blobs()) >= n && slices.Equal(b.blobs()[:n], j.Old) {
		b.delete(tx)
		b.Digest, b.More = j.Digest, b.blobs()[n:]
		err = cmp.Or(artifacts.Adopt(tx, m.Time, j.Digest, j.Size, b.Herd, b.owner()), b.put(tx), erase(tx, j.Old))
	}
	if !found || j.Close && len(b.More) == 0 {
		growing.Delete(tx, j.Of.key())
	}
	return nil, err
}

func (s *server) joinAll(ctx context.Context) error {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	all, err := growing.List(v, "")
	for i, g := range all {
		err = errors.Join(err, s.joinOne(ctx, v, joining{Of: g, Close: i > 0 && all[i-1].Run == g.Run}))
	}
	return err
}

func (s *server) joinOne(ctx context.Context, v barn.View, j joining) error {
	b, found, err := batches.Get(v, batchKey(j.Of.ID))
	if j.Close = j.Close || !found || time.Since(b.Time) > growsFor; err != nil || !j.Close && len(b.More) < fewBlobs {
		return err
	}
	if found && len(b.More) > 0 {
		in, err := openBlobs(ctx, s.h, b)
		if err != nil {
			return err
		}
		defer in.close()
		text, err := io.ReadAll(in)
		if err != nil {
			return err
		}
		j.Old, j.Digest, j.Size = b.blobs(), fmt.Sprintf("sha256:%x", sha256.Sum256(text)), int64(len(text))
		if _, err := s.h.Blobs.Pass(ctx, b.Herd, j.Digest, j.Size, artifacts.SourceOf(bytes.NewReader(text), j.Size)); err != nil {
			return err
		}
	}
	return s.h.ProposeAs(ctx, principal, cmdJoin, j, "", nil)
}
