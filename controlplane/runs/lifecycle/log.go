package lifecycle

import (
	"cmp"
	"slices"
	"strconv"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// logPrefix is outside model.RunPrefix, so that storing a log does not wake the watchers of runs.
const logPrefix = "/runlog/"

// StoredLog describes the retained log of a finished attempt. The log is one blob that contains the tail of each
// stream, gzip-compressed and concatenated.
type StoredLog struct {
	Digest  string         `json:"digest"`
	Streams []StoredStream `json:"streams"`
}

// StoredStream describes one stream of a StoredLog.
type StoredStream struct {
	Stream string `json:"stream"`
	Offset int64  `json:"offset,omitempty"` // position of the first retained byte in the slice's output
	Bytes  int64  `json:"bytes"`
	Packed int64  `json:"packed"` // compressed size in the blob
}

func LogKey(run, slice string, epoch uint64) string {
	return logPrefix + run + "/" + slice + "/" + strconv.FormatUint(epoch, 10)
}

// maxStoredLog limits the size of a log blob. An agent retains at most 9 MiB of each stream.
const maxStoredLog = 32 << 20

// ParseStoredLog validates an agent's description of a log and converts it to a StoredLog.
func ParseStoredLog(req *apiv1.StoreLogRequest) (StoredLog, error) {
	const op = "store log"
	l := StoredLog{Digest: req.Digest}
	if req.Key == nil {
		return l, errs.E(errs.Invalid, op, "the slice key is required").WithField("key")
	}
	if err := artifacts.CheckDigest(op, req.Digest); err != nil {
		return l, err
	}
	if req.Size < 0 || req.Size > maxStoredLog {
		return l, errs.E(errs.Invalid, op, "invalid log size %d; the limit is %d bytes", req.Size, maxStoredLog).WithField("size")
	}
	remaining := req.Size
	for _, s := range req.Streams {
		known := s.Stream == "stdout" || s.Stream == "stderr"
		duplicate := slices.ContainsFunc(l.Streams, func(o StoredStream) bool { return o.Stream == s.Stream })
		if !known || duplicate || s.Offset < 0 || s.Bytes < 0 || s.Packed < 0 || s.Packed > remaining {
			return l, errs.E(errs.Invalid, op, "invalid description of stream %q", s.Stream).WithField("streams")
		}
		remaining -= s.Packed
		l.Streams = append(l.Streams, StoredStream{Stream: s.Stream, Offset: s.Offset, Bytes: s.Bytes, Packed: s.Packed})
	}
	if remaining != 0 {
		return l, errs.E(errs.Invalid, op, "%d bytes of the blob do not belong to any stream", remaining).WithField("size")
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

// storeLog records a log whose blob is already registered. If the log is uploaded twice, the first upload is kept.
// The two are identical, because a finished attempt writes no more output.
func (h Hooks) storeLog(tx *barn.Tx, _ barn.Meta, p LogStorage) (none, error) {
	const op = "store log"
	if _, stored, err := LogWanted(tx, p.Node, p.Run, p.Slice, p.Epoch); err != nil || stored {
		return none{}, err
	}
	if _, ok, err := artifacts.Lookup(tx, p.Log.Digest); err != nil {
		return none{}, err
	} else if !ok {
		return none{}, errs.E(errs.Unavailable, op, "%s was garbage-collected before it was recorded", p.Log.Digest).WithHint("upload it again")
	}
	artifacts.Ref(tx, p.Log.Digest, p.Run)
	return none{}, barn.Put(tx, LogKey(p.Run, p.Slice, p.Epoch), p.Log)
}

// LogWanted returns the herd of an attempt that ran on the node, and whether its log is already stored. It returns
// NotFound if the attempt does not exist or is no longer recorded.
func LogWanted(r barn.Reader, node, run, slice string, epoch uint64) (herd string, stored bool, err error) {
	const op = "store log"
	spec, _, err := model.ReadRun(r, op, run)
	if err != nil {
		return "", false, err
	}
	s, _, err := barn.Get[model.SliceState](r, model.SliceKey(run, slice))
	if err != nil {
		return "", false, err
	}
	if attemptNode, _, ok := s.NodeOfAttempt(epoch); !ok || attemptNode != node {
		return "", false, errs.E(errs.NotFound, op, "attempt %d of slice %s of run %s did not run on node %s", epoch, slice, run, node)
	}
	_, stored = r.Get(LogKey(run, slice, epoch))
	return spec.Herd, stored, nil
}

// EraseLog replaces the log of an attempt with an empty one, so that a node's copy is neither stored nor served.
func EraseLog(tx *barn.Tx, run, slice string, epoch uint64) error {
	key := LogKey(run, slice, epoch)
	erased, _, err := barn.Get[StoredLog](tx, key)
	if err := cmp.Or(err, barn.Put(tx, key, StoredLog{})); err != nil || erased.Digest == "" {
		return err
	}
	artifacts.Unref(tx, erased.Digest, run) // Any equal log of the run is erased too.
	return artifacts.Erase(tx, erased.Digest)
}

// IsLogDeleted reports whether an attempt's log has been erased, or deleted with its run.
func IsLogDeleted(r barn.Reader, run, slice string, epoch uint64) (bool, error) {
	_, hasRun := r.Get(model.SpecPrefix + run)
	l, isStored, err := barn.Get[StoredLog](r, LogKey(run, slice, epoch))
	return !hasRun || isStored && l.Digest == "", err
}

// deleteLogs removes the stored logs of a run.
func deleteLogs(tx *barn.Tx, run string) error {
	var keys []string
	err := barn.Each(tx, logPrefix+run+"/", func(key string, l StoredLog) error {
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
	return none{}, barn.Put(tx, model.ReceiverKey, r)
}
