// Package artifacts stores content-addressed blobs on the control nodes or in an S3 store. The blobs are bundles and
// the inputs, outputs and checkpoints of runs.
//
// It owns a control node's blob files, which are all under one directory, and these keys in Barn:
//
//	/blob/<digest>            Blob: size, owners and registration time
//	/blobref/<digest>/<run>   a reference from a run to the blob
//	/blobsum/herd/<herd>      total size of the blobs that a herd owns
//	/blobstore                Setting: the S3 store, if there is one
//
// It guarantees the following:
//   - A blob is registered in Barn only after it is in the S3 store, or a majority of the control nodes have synced
//     it to disk and verified its digest. Handlers in other packages reject unregistered digests (see Lookup), so no
//     record ever references a blob that only a minority has.
//   - Every file under blobs/ is complete and was verified when it was written. Incoming data is stored elsewhere,
//     and transfers can be resumed.
//   - No byte of a damaged file is served. Reads and a background scrub move such a file away, and pull another copy.
//   - Every control node pulls the registered blobs that it is missing in the background, so that new members can
//     serve every blob too. With an S3 store, each node moves its files to the store instead (see move.go).
//   - A blob that a run references is never collected. An unreferenced blob is collected after a grace period, which
//     is measured only by the leader's monotonic clock. The command that unregisters the blob checks the references
//     again when it is applied. Erase unregisters a blob without the grace period.
//   - Checkpoint blobs are temporary (see Store.UploadTemporary, Adopt and Drop), and need no log entry of their own. Their
//     files are deleted TemporaryTTL after they are dropped, or after the upload if they are never adopted.
//   - A file is deleted only if the latest committed state does not reference it and no backup is holding it.
//   - When the disk is nearly full, uploads are rejected with errs.Exhausted and change nothing.
//
// The package does not interpret the content of blobs, except that ReadPlan reads plan.json from a bundle. It does
// not authorize requests. It records which herds own each blob, and the API server checks that.
package artifacts
