// Package artifacts keeps content-addressed blobs on control nodes or in an S3 store: bundles,
// inputs, outputs and checkpoints of runs.
//
// It owns the blob files of a control node, below one directory, and in Barn
//
//	/blob/<digest>               Blob: size, owners, when it was registered
//	/blobref/<digest>/<run>      a run that refers to it
//	/blobsum/herd/<herd>         the bytes of the blobs that a herd owns
//	/blobstore                   Setting: the S3 store, if there is one
//
// It promises:
//   - A blob is registered in Barn only after a majority of the control nodes has it on
//     disk, synced and checked against its digest, or the S3 store has it. Handlers of other owners refuse digests
//     that are not registered (Lookup), so nothing ever refers to what a minority holds.
//   - A file below blobs/ is complete and was checked when it was written; what is being
//     received is elsewhere, and may be resumed.
//   - Every control node pulls registered blobs it does not hold, in the background, so
//     that after membership grew each one can serve each blob. With an S3 store it moves
//     its files there instead (see move.go).
//   - A blob that a run refers to is not collected. What nothing refers to is, once it is
//     older than a grace period by the leader's monotonic clock alone; the command that
//     forgets it looks again, in the entry. Erase forgets a blob without that period.
//   - A blob of a checkpoint (Pass, Adopt, Drop) costs no entry of its own, and its files go
//     PassingFor after it was stored in vain or dropped.
//   - A file is removed only if the newest committed state does not know it, and no backup holds it.
//   - A disk that is nearly full refuses uploads with errs.Exhausted and changes nothing.
//
// It never interprets a blob, except that ReadPlan finds plan.json in a bundle. It
// authorizes nobody: owners (herds) are recorded, the API server asks.
package artifacts
