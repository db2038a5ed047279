package lifecycle

import (
	"slices"
	"strconv"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// logPrefix is apart from runPrefix: whoever watches runs does not wake up for a stored log.
const logPrefix = "/runlog/"

// StoredLog is what is kept of the log of an attempt that has ended: one blob with the end of each of its
// streams, compressed by gzip, one after the other.
type StoredLog struct {
	Digest  string         `json:"digest"`
	Streams []StoredStream `json:"streams"`
}

// StoredStream is one of them.
type StoredStream struct {
	Stream string `json:"stream"`
	Offset int64  `json:"offset,omitempty"` // of the first byte that is kept, in what the slice wrote
	Bytes  int64  `json:"bytes"`
	Packed int64  `json:"packed"` // how many bytes of the blob they take
}

func LogKey(run, slice string, epoch uint64) string {
	return logPrefix + run + "/" + slice + "/" + strconv.FormatUint(epoch, 10)
}

// maxStoredLog bounds the blob of a log. An agent keeps 9 MiB of each stream at most.
const maxStoredLog = 32 << 20

// StoredLogOf checks what an agent says of a log.
func StoredLogOf(req *apiv1.StoreLogRequest) (StoredLog, error) {
	const op = "store log"
	l := StoredLog{Digest: req.Digest}
	if req.Key == nil {
		return l, errs.E(errs.Invalid, op, "the slice is not named").WithField("key")
	}
	if err := artifacts.CheckDigest(op, req.Digest); err != nil {
		return l, err
	}
	if req.Size < 0 || req.Size > maxStoredLog {
		return l, errs.E(errs.Invalid, op, "a log of %d bytes; at most %d are stored", req.Size, maxStoredLog).WithField("size")
	}
	rest := req.Size
	for _, s := range req.Streams {
		known := s.Stream == "stdout" || s.Stream == "stderr"
		twice := slices.ContainsFunc(l.Streams, func(o StoredStream) bool { return o.Stream == s.Stream })
		if !known || twice || s.Offset < 0 || s.Bytes < 0 || s.Packed < 0 || s.Packed > rest {
			return l, errs.E(errs.Invalid, op, "the blob cannot hold stream %q as it is described", s.Stream).WithField("streams")
		}
		rest -= s.Packed
		l.Streams = append(l.Streams, StoredStream{Stream: s.Stream, Offset: s.Offset, Bytes: s.Bytes, Packed: s.Packed})
	}
	if rest != 0 {
		return l, errs.E(errs.Invalid, op, "%d bytes of the blob belong to no stream", rest).WithField("size")
	}
	return l, nil
}

// LogStorage is the payload of CmdLog.
type LogStorage struct {
	Node  string    `json:"node"`
	Run   string    `json:"run"`
	Slice string    `json:"slice"`
	Epoch uint64    `json:"epoch"`
	Log   StoredLog `json:"log"`
}

// storeLog records a log whose blob is registered. The first one stays: an attempt that has ended writes no more.
func (h Hooks) storeLog(tx *barn.Tx, _ barn.Meta, p LogStorage) (none, error) {
	const op = "store log"
	if _, stored, err := LogWanted(tx, p.Node, p.Run, p.Slice, p.Epoch); err != nil || stored {
		return none{}, err
	}
	if _, ok, err := artifacts.Lookup(tx, p.Log.Digest); err != nil {
		return none{}, err
	} else if !ok {
		return none{}, errs.E(errs.Unavailable, op, "%s was collected before it was recorded", p.Log.Digest).WithHint("send it again")
	}
	artifacts.Ref(tx, p.Log.Digest, p.Run)
	return none{}, model.Put(tx, LogKey(p.Run, p.Slice, p.Epoch), p.Log)
}

// LogWanted reports the herd of an attempt that was on a node, and whether its log is stored already.
// NotFound: there is no such attempt, or none any more.
func LogWanted(r model.Reader, node, run, slice string, epoch uint64) (herd string, stored bool, err error) {
	const op = "store log"
	spec, _, err := model.ReadRun(r, op, run)
	if err != nil {
		return "", false, err
	}
	s, _, err := model.Get[model.SliceState](r, model.SliceKey(run, slice))
	if err != nil {
		return "", false, err
	}
	if at, _, ok := s.NodeOfAttempt(epoch); !ok || at != node {
		return "", false, errs.E(errs.NotFound, op, "attempt %d of slice %s of run %s was not on node %s", epoch, slice, run, node)
	}
	_, stored = r.Get(LogKey(run, slice, epoch))
	return spec.Herd, stored, nil
}

// deleteLogs removes the stored logs of a run.
func deleteLogs(tx *barn.Tx, run string) error {
	var keys []string
	err := model.Each(tx, logPrefix+run+"/", func(key string, l StoredLog) error {
		keys = append(keys, key)
		artifacts.Unref(tx, l.Digest, run)
		return nil
	})
	for _, k := range keys {
		tx.Delete(k)
	}
	return err
}

func setReceiver(tx *barn.Tx, _ barn.Meta, r model.Receiver) (none, error) {
	tx.Audit(map[string]string{"address": r.Address})
	return none{}, model.Put(tx, model.ReceiverKey, r)
}
