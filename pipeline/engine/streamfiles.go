package engine

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/runink/runink/internal/errs"
)

// fileFollower is what the followers of files share. They read one file after another, and all files are one split.
type fileFollower struct {
	*followed
	noter
	x    *split // nil before the state is restored
	cur  splitRoot
	file Split // that cur reads
	over bool  // the file has no more chunks
}

// keep writes a place into the split. The first call is for the state that was restored, and reads the place from there.
func (f *fileFollower) keep(place any) {
	if f.x == nil {
		f.owns("files")
		if f.x = f.own[0]; f.x.Position != "" && json.Unmarshal([]byte(f.x.Position), place) != nil {
			f.s.fail(errs.E(errs.Corrupt, "follow source", "the checkpoint has no position of files for %s", f.b.Name))
		}
	} else if f.moved {
		text, err := json.Marshal(place)
		if f.x.Position = string(text); err != nil {
			f.s.fail(err)
		}
	}
}

func (f *fileFollower) open(ctx context.Context, file Split) (err error) {
	r, named := f.s.r, []Split{file}
	nameSplits(named)
	f.file = named[0]
	if f.cur, err = r.openSplit(ctx, f.b, f.file, 0); err == nil {
		r.files.add(f.b.Name, 0, f.file)
	}
	return err
}

// chunk returns the next one of the file. Chunks end at the same places whenever a file is read.
func (f *fileFollower) chunk(ctx context.Context) (chunk, error) {
	f.s.r.partsEach = 1
	return f.cur.next(ctx)
}

// advance moves an offset behind the last chunk. It drops a chunk that lies before the offset, and then returns false.
func (f *fileFollower) advance(offset *int64, c chunk) bool {
	bytes := f.cur.end() - *offset
	if bytes <= 0 {
		f.drop(c)
		return false
	}
	if *offset += bytes; c.data == nil { // Offsets count rows.
		bytes *= 64
	}
	f.read(f.x, bytes)
	return true
}

func (f *fileFollower) drop(c chunk) {
	if text, ok := f.cur.(*sourceRoot); ok {
		text.chunks.put(c.data)
	}
	for _, part := range c.parts {
		part.Close()
	}
}

func (f *fileFollower) warn(what, file string, more ...any) {
	f.s.r.job.Env.Ctx.Log().Warn(what, append([]any{"source", f.b.Name, "file", file}, more...)...)
}

// unreadable is the error of a file that ends the run.
func unreadable(name string, err error) error {
	hint := "move the file away and run again to go on without its rows"
	if first := errs.HintOf(err); first != "" {
		hint = first + "; or " + hint
	}
	return &errs.Error{Kind: errs.KindOf(err), Place: name, Hint: hint, Err: err}
}

func (f *fileFollower) load(w *worker, c chunk) error {
	w.split, w.unordered = f.x, false
	return f.cur.load(w, c)
}

func (*fileFollower) atCut() bool { return true }

func (*fileFollower) committed() {}

func (*fileFollower) close() error { return nil }

// release closes the file. None of its rows may be on its way.
func (f *fileFollower) release() error {
	cur := f.cur
	if f.cur = nil; cur == nil {
		return nil
	}
	f.tell(f.s.r, f.b, f.file, cur.notes())
	f.s.r.files.forget(f.b.Name)
	err := errors.Join(cur.close(), f.b.reread.close())
	f.b.reread.files, f.b.reread.kept, f.b.reread.cursors = nil, nil, nil
	return err
}
