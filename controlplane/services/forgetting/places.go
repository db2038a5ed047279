package forgetting

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/services/annotations"
	"github.com/runink/runink/controlplane/services/backups"
	"github.com/runink/runink/controlplane/services/llm"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// place is somewhere that the cluster stores users' data. Its eraser deletes the subject there, or reports what remains.
type place struct {
	name  string
	erase func(*sweep, context.Context) error
	needs feature.Feature
}

// places lists every place. An erasure is complete only if all erasers have run, and none has reported anything as
// remaining. Code that stores users' data anywhere else must add a line here, and to docs/data/erasure.md.
//
// The order follows the data: a stream moves rows from its state to its outputs, and the commit of a run adds files to
// tables and annotations. In another order, a row could move between two searches and be missed. The erasers after
// "unused blobs" remove what the earlier ones have deleted from the disks.
func places() []place {
	return []place{
		{name: "state of streams", erase: (*sweep).searchStreams},
		{name: "outputs and dead letters", erase: (*sweep).searchRuns},
		{name: "tables", erase: (*sweep).searchTables},
		{name: "annotations", erase: (*sweep).eraseAnnotations},
		{name: "runs that began during the search", erase: (*sweep).reportLateReaders},
		{name: "cached answers", erase: (*sweep).eraseAnswers},
		{name: "uploaded inputs", erase: eachRun((*sweep).eraseInputs), needs: feature.Erasure},
		{name: "query texts and parameters", erase: eachRun((*sweep).eraseCode), needs: feature.Erasure},
		{name: "messages of runs", erase: eachRun((*sweep).eraseMessages), needs: feature.Erasure},
		{name: "logs", erase: eachRun((*sweep).eraseLogs), needs: feature.Erasure},
		{name: "query log", erase: (*sweep).eraseQueryLog, needs: feature.Erasure},
		{name: "schedules", erase: (*sweep).searchSchedules, needs: feature.Erasure},
		{name: "names of datasets and columns, and views", erase: (*sweep).reportNames},
		{name: "stored responses", erase: (*sweep).eraseStoredResponses, needs: feature.Erasure},
		{name: "unused blobs", erase: (*sweep).eraseUnusedBlobs, needs: feature.Erasure},
		{name: "files of nodes", erase: (*sweep).purgeNodes, needs: feature.Erasure},
		{name: "automatic backups", erase: (*sweep).reportBackups},
	}
}

// eraseEverywhere runs all erasers, and sets the state of the record.
func (w *sweep) eraseEverywhere(ctx context.Context) (err error) {
	if w.start, err = w.h.Barn.View(ctx, barn.Linearizable); err != nil {
		return err
	}
	if w.startBlobs, err = artifacts.Blobs(w.start); err != nil {
		return err
	}
	for _, p := range places() {
		if w.start.Has(p.needs) {
			err = p.erase(w, ctx)
		} else {
			err = w.reportRemaining("", p.name, "not searched during an upgrade; repeat the command when all control nodes are upgraded")
		}
		if err != nil {
			return errs.Wrap(p.name, err)
		}
	}
	if w.complete {
		w.record.State = stateComplete
	}
	return nil
}

func (w *sweep) eraseAnnotations(ctx context.Context) (err error) {
	w.record.Annotations, err = annotations.Forget(ctx, w.h, w.record.Herd, &w.Subject, w.dryRun)
	return err
}

// eraseAnswers has nothing to do after a restore, which empties the cache.
func (w *sweep) eraseAnswers(ctx context.Context) error {
	if w.dryRun {
		return nil
	}
	for _, name := range w.cacheNames() {
		n, err := llm.Forget(ctx, w.h, w.record.Herd, name)
		if err != nil {
			return err
		}
		w.record.CachedAnswers += int64(n)
	}
	return nil
}

// reportBackups leaves the record complete. Backups are never rewritten, but they expire, and a restore repeats the erasure.
func (w *sweep) reportBackups(context.Context) error {
	remains, expiry, err := backups.Retention(w.start)
	if err != nil || remains == "" {
		return err
	}
	w.record.BackupsExpire = apiclient.Timestamp(expiry)
	return w.send(&v1.ForgetResponse{Place: "automatic backups", Remains: remains})
}
