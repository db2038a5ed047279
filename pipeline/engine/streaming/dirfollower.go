package streaming

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format"
)

// dirFollower follows a local directory, whose files may be partially written, may grow, and may be renamed.
type dirFollower struct {
	fileFollower
	source      *files.FileSource
	position    dirPosition
	listings    chan []dirFile
	queue       []dirFile              // the files in the last listing that may have new rows
	queuedBytes int64                  // total size of the queued files
	unread      map[string]*unreadFile // the state of the files that may have new rows, by ID
	sum         uint32                 // checksum of the chunks read from the open file

	namesWithUnreadRows map[string]bool        // names of matching files that were listed with unread rows
	firstUnread         map[string]*unreadFile // unread, as of the first listing
	shrunk              map[string]bool        // IDs of files that are now shorter than when they were read
	byName              map[string][]string    // entry IDs by logName.keys, possibly stale; built on first use
	indexed             int                    // number of IDs in byName
}

// unreadFile tracks a file that is incomplete or was skipped.
type unreadFile struct {
	version                 fileVersion
	waitingSince, changedAt time.Time
	warned, skipped         bool
	matched                 bool // the pattern has matched the file, possibly under an earlier name
	warnedRotated           bool // the file has been reported as a skipped rotated file
	mismatches              int  // how often in a row the rows that were already read have differed
}

// staleListings is how many further listings are awaited before a file counts as rewritten. A listing is not atomic, so
// it can have a new log but lack the file that the old rows were rotated to. Two more may have begun by the time that is
// noticed, and the next can miss the rotated file while it is being compressed.
const staleListings = 4

// maxHoldTime is how long an incomplete file may delay the reading of later files. Reading the later files first
// would advance the watermark, which could make the incomplete file's rows late.
const maxHoldTime = time.Minute

func newDirFollower(f *streamSource, source *files.FileSource) *dirFollower {
	return &dirFollower{streamSource: f, source: source, position: dirPosition{}, namesWithUnreadRows: map[string]bool{}, listings: make(chan []dirFile, 1)}
}

func (w *dirFollower) snapshot() { w.syncPosition(&w.position) }

func (w *dirFollower) listen(ctx context.Context) error {
	for warned := map[string]bool{}; ; {
		began := time.Now()
		files, stray, err := w.list()
		if err != nil {
			return err
		}
		previouslyWarned := warned
		warned = map[string]bool{}
		for _, path := range stray {
			warned[path] = true
			if !previouslyWarned[path] {
				w.warn("skipping a file because of its name", w.name(path))
			}
		}
		select {
		case <-w.listings:
		default:
		}
		w.listings <- files
		w.s.wakeUp()
		if retry.Sleep(ctx, max(min(w.s.pacer.interval, 250*time.Millisecond), 10*time.Since(began))) != nil {
			return nil
		}
	}
}

func (w *dirFollower) list() (files []dirFile, stray []string, err error) {
	paths, stray, err := FollowedFiles(w.source.Path)
	if len(paths) == 1 && paths[0] == w.source.Path {
		if _, err := os.Stat(paths[0]); err != nil {
			return nil, nil, errs.E(errs.NotFound, "follow source", "%w", err).WithHint("create the directory, or specify a different one")
		}
	}
	matched := len(paths)
	if err == nil {
		var rotated []string
		rotated, err = w.rotatedSiblings(paths)
		paths = append(paths, rotated...)
	}
	for i := 0; i < len(paths) && err == nil; i++ {
		var f dirFile
		f, err = statFile(paths[i])
		if f.id != "" {
			f.sibling = i >= matched
			files = append(files, f)
		}
	}
	if err == nil && !w.input.IsColumnar() {
		files, err = withRotatedTargets(files, paths[:matched])
	}
	return files, stray, err
}

func (w *dirFollower) name(path string) string { return files.RelativeTo(w.source.Dir, path) }

// entryName returns the name under which a file's progress is recorded. The name is used to find the earlier and
// later generations of the same log.
func (w *dirFollower) entryName(f dirFile) string { return w.name(cmp.Or(f.alias, f.path)) }

func (w *dirFollower) hasData() bool { return !w.fileDone && len(w.queue)+len(w.listings) > 0 }

func (w *dirFollower) next(ctx context.Context) (c files.Chunk, err error) {
	for w.inRound() {
		switch {
		case len(w.queue) == 0:
			select {
			case listing := <-w.listings:
				if listing, err = w.withFormerTargets(listing); err != nil {
					return files.Chunk{}, err
				}
				w.enqueueChanged(listing)
			default: // listen removed the listing and is about to send a newer one.
			}
		case w.cur == nil:
			err = w.openNext(ctx)
		default:
			var fresh bool
			c, fresh, err = w.nextOfFile(ctx)
			if fresh {
				return c, nil
			}
		}
		if err != nil {
			if err = w.finishFile(err); err != nil {
				return files.Chunk{}, unreadableFileError(w.name(w.queue[0].path), err)
			}
		}
	}
	return files.Chunk{}, io.EOF
}

// enqueueChanged queues the files in a listing that have changed since they were read.
func (w *dirFollower) enqueueChanged(files []dirFile) {
	w.matchEntries(files)
	w.recordGenerations(files)
	previous := w.unread
	w.unread, w.shrunk, w.queuedBytes = map[string]*unreadFile{}, map[string]bool{}, 0
	for _, f := range files {
		entry := w.position[f.id]
		if entry != nil && f.Size < entry.Done.Size {
			w.shrunk[f.id] = true
			if entry.Copied {
				w.retire(f.id)
				entry = nil
			}
		}
		if f.Size == 0 || entry != nil && entry.Done == f.fileVersion || w.unread[f.id] != nil {
			continue
		}
		state := cmp.Or(previous[f.id], &unreadFile{})
		state.matched = state.matched || !f.sibling
		w.unread[f.id] = state
		if state.skipped && state.version == f.fileVersion {
			continue
		}
		at := len(w.queue)
		if entry.unfinished() {
			at = 0
		}
		w.queue, w.queuedBytes = slices.Insert(w.queue, at, f), w.queuedBytes+f.Size
	}
	w.moveRotatedFirst()
	if !slices.ContainsFunc(w.queue, func(f dirFile) bool { return !w.unread[f.id].warned }) {
		w.filesSplit.markAtEnd(5 * time.Second)
	}
	if w.firstUnread == nil {
		w.firstUnread = maps.Clone(w.unread)
	}
	w.loaded = w.loaded || !slices.ContainsFunc(w.queue, w.awaitsFirstRead)
}

// awaitsFirstRead reports whether a readable file of the first listing has never been read to its end.
func (w *dirFollower) awaitsFirstRead(f dirFile) bool {
	entry := w.position[f.id]
	return w.firstUnread[f.id] != nil && !w.unread[f.id].warned && (entry == nil || entry.unfinished())
}

// matchEntries matches each file to its entry, by ID or else by name, and records which files have disappeared.
func (w *dirFollower) matchEntries(files []dirFile) {
	listed, missing := make(map[string]bool, len(files)), map[string]string{}
	for _, f := range files {
		listed[f.id] = true
	}
	for id, entry := range w.position {
		if candidate := w.position[missing[entry.Name]]; !listed[id] && !entry.Retired && !entry.Copied && (candidate == nil || entry.Gone == 0 || candidate.Gone != 0 && candidate.Gone < entry.Gone) {
			missing[entry.Name] = id
		}
	}
	for _, f := range files {
		if w.position[f.id] != nil {
			continue
		}
		if id := missing[w.entryName(f)]; id != "" {
			w.position[f.id], w.position[id].Done.Changed, w.position[id].Inherited = w.position[id], 0, true
			delete(w.position, id)
			w.index(f.id)
		}
	}
	var gone []string
	for id, entry := range w.position {
		if listed[id] || isMarker(id) {
			continue
		}
		if entry.Copied { // The file's copy has its own entry.
			w.retire(id)
			continue
		}
		gone = append(gone, id)
		if entry.Gone == 0 {
			entry.Gone = time.Now().Unix()
			if entry.unfinished() {
				w.warn("a file disappeared after it was only partially read", entry.Name)
			}
			w.recordProgress(w.filesSplit, 0)
		}
	}
	if len(files) > 0 { // Do not prune after an empty listing, because the disk may only be unmounted.
		w.position.prune(gone)
	}
}

// errRetryLater means that the file is reconsidered at the next listing.
var errRetryLater = errors.New("the file is not ready to be read")

// openNext opens the first file in the queue, if it is complete.
func (w *dirFollower) openNext(ctx context.Context) error {
	f, err := w.queue[0].restat()
	if entry := w.position[f.id]; f.id != w.queue[0].id || f.Size == 0 || entry != nil && entry.Done == f.fileVersion {
		if f.id != w.queue[0].id && len(w.predecessors(w.queue[0])) > 0 { // The file is being rotated again, and must still be read before the rest of the queue.
			w.queue = w.queue[:1]
		}
		return cmp.Or(err, errRetryLater)
	}
	w.queuedBytes += f.Size - w.queue[0].Size
	w.queue[0], w.sum = f, 0
	if err := w.checkComplete(f); err != nil {
		return err
	}
	if err := w.identify(ctx, f); err != nil {
		return err
	}
	if err := w.open(ctx, files.Split{Name: f.path, Path: w.name(f.path), Size: f.Size}); err != nil {
		return err
	}
	if current, err := f.restat(); current != f {
		return cmp.Or(err, errRetryLater)
	}
	if w.position[f.id] == nil {
		w.position[f.id] = &fileProgress{Name: w.entryName(f), Since: f.Changed}
		w.index(f.id)
	}
	if content := w.cur.Content(); content != nil {
		return w.position[f.id].verifyColumnar(content)
	}
	return nil
}

// checkComplete returns errRetryLater if a file is not complete yet.
func (w *dirFollower) checkComplete(f dirFile) error {
	state, now := w.unread[f.id], time.Now()
	state.waitingSince = cmp.Or(state.waitingSince, now)
	if state.version != f.fileVersion {
		state.version, state.changedAt, state.skipped = f.fileVersion, now, false
	}
	unchangedFor := max(now.Sub(state.changedAt), now.Sub(time.Unix(0, f.Changed))) // Also use our own clock, because a file server's clock may be ahead.
	switch complete, err := f.isComplete(!w.input.IsColumnar(), unchangedFor >= w.s.TimeScale.Apply(quietPeriod)); {
	case complete || err != nil:
		state.waitingSince, state.warned = time.Time{}, false
		return err
	case now.Sub(state.waitingSince) < w.s.TimeScale.Apply(maxHoldTime):
		if w.blocksLaterFiles(f) {
			w.queue = w.queue[:1]
		}
	case !state.warned:
		state.warned = true
		w.warn("a file is still being written, and will be read when it is complete", w.name(f.path),
			"hint", "make the writer close or rotate the file, or pipe it to standard input to get each line immediately")
	}
	return errRetryLater
}

// blocksLaterFiles reports whether the files after f must wait until f is complete. If f is a log, the wait could be
// long, so the later files wait only if the source has an event time. A file counts as a log if it has the suffix
// .log or has grown since it was read.
func (w *dirFollower) blocksLaterFiles(f dirFile) bool {
	entry := w.position[f.id]
	grown := entry != nil && !entry.Inherited && entry.Name == w.entryName(f) && f.Size > entry.Done.Size
	return w.b.Flow.EventTime != nil || f.formerTarget || f.sibling || !grown && filepath.Ext(f.path) != ".log"
}

// nextOfFile returns the next chunk of the open file, and reports whether it contains rows that have not been read
// before.
func (w *dirFollower) nextOfFile(ctx context.Context) (c files.Chunk, fresh bool, err error) {
	entry := w.position[w.queue[0].id]
	if c, err = w.cur.Next(ctx); errors.Is(err, io.EOF) && (w.cur.End() < entry.Offset || !w.input.IsColumnar() && w.sum != entry.Sum) {
		err = errRewritten
	}
	if err != nil {
		return c, false, err
	}
	if text := w.cur.Text(); text != nil {
		err = entry.verifyText(&c, &w.sum, text)
	} else if newRows := w.cur.End() - entry.Offset; newRows > 0 && len(c.Parts) > 0 && newRows < int64(c.Parts[0].Rows()) {
		err = errRewritten // Reading cannot resume in the middle of a part.
	}
	if err != nil {
		c.Discard()
	} else if fresh = w.advance(&entry.Offset, c); fresh {
		w.confirmEntry(fileVersion{})
		w.filesSplit.lag = max(w.queuedBytes-entry.Offset, 0)
	}
	return c, fresh, err
}

// confirmEntry records that the open file matches its entry. done is the file's version if the file has been read to
// the end.
func (w *dirFollower) confirmEntry(done fileVersion) {
	id, name := w.queue[0].id, w.entryName(w.queue[0])
	entry := w.position[id]
	entry.Done, entry.Gone, entry.Inherited = done, 0, false
	if entry.Name != name {
		entry.FirstName, entry.Name = cmp.Or(entry.FirstName, entry.Name), name
		w.index(id)
	}
	w.updateTargetMarker(id, entry)
}

// finishFile handles a file that yields no more chunks. cause is the error that ended the reading. If finishFile
// returns an error, the run fails.
func (w *dirFollower) finishFile(cause error) error {
	f := w.queue[0]
	entry, name := w.position[f.id], w.name(f.path)
	current, err := f.restat()
	w.fileDone = true
	switch {
	case errors.Is(cause, errRetryLater):
	case errors.Is(cause, io.EOF) && w.cur != nil:
		if entry.Gone != 0 {
			w.warn("skipping a file that reappeared, because its rows were already read", name)
		}
		w.confirmEntry(f.fileVersion)
		w.unread[f.id].mismatches = 0
		w.shareProgress(entry)
		w.recordProgress(w.filesSplit, 0)
		if f.formerTarget { // List again first, so that the link's new target is compared with all rows of this file.
			w.queue = w.queue[:1]
		}
	case current != f:
		return err
	case errors.Is(cause, format.ErrEmpty):
		w.unread[f.id].skipped = true
	case errors.Is(cause, errRewritten) && f.formerTarget:
		delete(w.position, targetPrefix+f.id)
		w.warn("the former target of a link was rewritten, and is no longer followed", name)
	case errors.Is(cause, errRewritten) && (entry.Gone != 0 || entry.Name != w.entryName(f) || entry.Copied):
		if entry.Gone == 0 && !entry.Copied {
			w.warn("a file has a new name and different rows; reading it from the beginning", name)
		}
		w.retire(f.id)
		w.queue = w.queue[:1] // The file must still be read before the rest of the queue.
	case errors.Is(cause, errRewritten) && w.unread[f.id].mismatches < staleListings:
		w.unread[f.id].mismatches++
		w.queue = w.queue[:1]
	case errors.Is(cause, errRewritten):
		return errs.E(errs.Invalid, "follow source", "%w", cause).WithHint("rename the file and run again to read all its rows as new rows")
	case entry == nil && errors.Is(cause, errs.Invalid) && w.hasForeignSuffix(name):
		w.unread[f.id].skipped = true
		w.warn("skipping a file that is not in the source's format", name, "error", cause)
	default:
		return cause
	}
	return nil
}

// hasForeignSuffix reports whether name has an unexpected suffix. A suffix is expected if it matches the source's
// format, the source's pattern, or a file that has been read.
func (w *dirFollower) hasForeignSuffix(name string) bool {
	suffix := filepath.Ext(name)
	for id, entry := range w.position {
		if !isMarker(id) && filepath.Ext(entry.Name) == suffix {
			return false
		}
	}
	return !strings.HasSuffix(w.source.Path, "*"+suffix) && !strings.Contains(strings.ToLower(filepath.Base(name)), "."+cmp.Or(w.b.FileOptions().SourceFormat, w.b.Format))
}

func (w *dirFollower) afterRound() error {
	if !w.fileDone {
		return nil
	}
	w.queuedBytes, w.queue, w.fileDone = w.queuedBytes-w.queue[0].Size, w.queue[1:], false
	w.filesSplit.lag = w.queuedBytes
	return w.release()
}
