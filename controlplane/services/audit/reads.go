package audit

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strconv"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/retry"
)

// Reads are far more frequent than changes, and must not wait for Raft. Each control node therefore collects them, and stores
// them in batches. They have their own limit for each herd, so that they displace neither changes nor another herd's reads.
const (
	readsPrefix = "/readlog/"

	batches    barn.Table[batch]     = readsPrefix + "batch/"  // by log index
	batchSizes barn.Table[int]       = readsPrefix + "size/"   // by herd and log index
	herdTotals barn.Table[herdTotal] = readsPrefix + "herd/"   // by herd
	removedTo  barn.Table[uint64]    = readsPrefix + "removed" // a single value: the highest index of a removed batch

	cmdReads = "audit.reads"

	keptReads     = 50_000
	readsPerBatch = 1000
	batchInterval = 5 * time.Second
)

// batch is also the payload of cmdReads, which sets the number.
type batch struct {
	Herd   string         `json:"herd,omitempty"`
	Number uint64         `json:"number,omitempty"` // counts from 1 in each herd
	Reads  []*v1.DataRead `json:"reads"`
}

type herdTotal struct {
	Batches uint64 `json:"batches"` // ever stored
	Reads   int    `json:"reads"`   // kept
}

func register(reg *barn.Registry) {
	reg.DisableEvents(readsPrefix)
	reg.Handle(cmdReads, 1, barn.JSONAction(storeBatch), barn.Unaudited(), barn.Since(feature.ReadAudit.Version()))
}

func storeBatch(tx *barn.Tx, b batch) error {
	total, _, err := herdTotals.Get(tx, b.Herd)
	if err != nil {
		return err
	}
	total.Batches++
	total.Reads += len(b.Reads)
	b.Number = total.Batches
	key := indexKey(tx.Index())
	err = cmp.Or(batches.Put(tx, key, b), batchSizes.Put(tx, b.Herd+"/"+key, len(b.Reads)))
	for err == nil && total.Reads > keptReads {
		var removed int
		removed, err = removeOldestBatch(tx, b.Herd)
		total.Reads -= removed
	}
	return cmp.Or(err, herdTotals.Put(tx, b.Herd, total))
}

func removeOldestBatch(tx *barn.Tx, herd string) (reads int, _ error) {
	var key string
	for key = range barn.Names(tx, string(batchSizes)+herd+"/") {
		break
	}
	index, indexErr := strconv.ParseUint(key, 16, 64)
	reads, _, sizeErr := batchSizes.Get(tx, herd+"/"+key)
	highest, _, err := removedTo.Get(tx, "")
	batches.Delete(tx, key)
	batchSizes.Delete(tx, herd+"/"+key)
	return reads, cmp.Or(indexErr, sizeErr, err, removedTo.Put(tx, "", max(highest, index)))
}

func batchEntries(index uint64, value barn.Value) (entries []*v1.AuditEntry, _ error) {
	b, err := barn.Decode[batch](string(batches)+indexKey(index), value)
	for _, r := range b.Reads {
		detail := map[string]string{
			"batch": strconv.FormatUint(b.Number, 10), "herd": b.Herd, "object": r.GetObject(), "run": r.GetRun(),
			"count": strconv.FormatInt(r.GetCount(), 10), "masked": strconv.FormatBool(r.GetMasked()),
		}
		maps.DeleteFunc(detail, func(_, text string) bool { return text == "" })
		entries = append(entries, &v1.AuditEntry{Index: index, Time: r.GetTime(), Principal: r.GetPrincipal(), Action: "read." + r.GetKind(), Outcome: "ok", Detail: detail})
	}
	return entries, err
}

// RecordReads implements AuditService.
func (a *server) RecordReads(ctx context.Context, req *v1.RecordReadsRequest) (*v1.RecordReadsResponse, error) {
	err := a.h.ProposeAs(ctx, service.ClusterPrincipal, cmdReads, batch{Herd: req.GetHerd(), Reads: req.GetReads()}, req.GetRequestId(), nil)
	return &v1.RecordReadsResponse{}, err
}

// Work implements service.BackgroundWorker. A batch is repeated until the leader has it. Later reads wait in Host.Reads meanwhile.
func (a *server) Work(ctx context.Context) {
	interval := a.h.TimeScale.Apply(batchInterval)
	var unsent []*v1.RecordReadsRequest
	for isLast := false; !isLast; {
		isLast = retry.Sleep(ctx, interval) != nil
		timeout := interval
		if len(unsent) == 0 || isLast {
			unsent = append(unsent, a.takeBatches()...)
		}
		if isLast {
			timeout /= 5 // The server is stopping.
		}
		sendCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		for len(unsent) > 0 {
			if err := a.send(sendCtx, unsent[0]); err != nil {
				a.h.Log.Debug("cannot store audit records of reads yet", "err", err)
				break
			}
			unsent = unsent[1:]
		}
		cancel()
	}
	if len(unsent) > 0 {
		a.h.Log.Warn("audit records of reads are lost, because no leader has stored them", "batches", len(unsent))
	}
}

func (a *server) takeBatches() (all []*v1.RecordReadsRequest) {
	for herd, reads := range mapsx.Sorted(a.h.Reads.Take()) {
		for chunk := range slices.Chunk(reads, readsPerBatch) {
			all = append(all, &v1.RecordReadsRequest{RequestId: rand.Text(), Herd: herd, Reads: chunk})
		}
	}
	return all
}

func (a *server) send(ctx context.Context, req *v1.RecordReadsRequest) error {
	if a.h.Barn.IsLeader() {
		_, err := a.RecordReads(ctx, req)
		return err
	}
	_, leader, err := a.h.Peers.LeaderConn()
	if err == nil {
		_, err = v1.NewAuditServiceClient(leader).RecordReads(ctx, req)
	}
	return err
}
