package connect

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// Sample is the beginning of what a connector reads.
type Sample struct {
	File string // the caller calls Remove
	// Others are the beginnings of some further files, from all over the list. They have the names of those.
	Others []string
	// Hollow: only the beginning and the end of the file are there, between zeros. They have its columns, and
	// perhaps no rows.
	Hollow bool
	// More: the source has other files or partitions, of which nothing or only a part is there.
	More bool
	// Names are those of all files or partitions.
	Names []string
	// Columns are what is known of them, whatever the sample has. A type may be missing.
	Columns []plan.Field
	// Guessed names the columns with connector.Column.Guessed.
	Guessed []string

	dir string // of Others
	// Empty says that a followed source has no rows yet. Columns then has all types.
	Empty bool
}

// Files returns File and Others.
func (s *Sample) Files() []string { return append([]string{s.File}, s.Others...) }

// Remove deletes the files.
func (s *Sample) Remove() error { return errors.Join(os.Remove(s.File), os.RemoveAll(s.dir)) }

// Sampling says what to look at.
type Sampling struct {
	Size int64 // of a text, in bytes
	// Indexed: the format has an index at the end of each file.
	Indexed bool
	// Whole: of such a file, no part can be left out. Size does not count.
	Whole bool
	// Joined: the texts are JSON lines, so one sample can have several of them.
	Joined bool
	Retry  *plan.Retry // as in Options
}

// maxJoined is how many texts one sample has: each is a request or more.
const maxJoined = 16

// Look writes a sample of a source into a file: the beginning of a text and one byte more than its size, so that a reader
// sees that there is more. Of a format with an index the end of the file is written as well, or all of the file where the
// connector cannot read parts.
func Look(ctx context.Context, e connector.Endpoint, how Sampling) (s Sample, err error) {
	const op = "look at the source"
	program, err := Find(plan.Scheme(e.URI))
	if err != nil {
		return s, err
	}
	c, err := New(program, e, Options{Log: os.Stderr, Retry: how.Retry})
	if err != nil {
		return s, err
	}
	keep, _ := ctx.Value(keptKey{}).(*Kept)
	keep.adopt(e, c)
	kept := false
	defer func() {
		if !kept {
			err = errors.Join(err, c.Close())
		}
	}()
	l, err := c.Splits(ctx)
	if err != nil {
		return s, err
	}
	if len(l.Splits) == 0 {
		return s, errs.E(errs.NotFound, op, "there is nothing at %s", e.URI).WithHint("see whether the URI is right")
	}
	types, err := c.Types(ctx)
	if err != nil {
		return s, err
	}
	f, err := os.CreateTemp("", "runink-sample-")
	if err != nil {
		return s, errs.E(errs.Unavailable, op, "%w", err)
	}
	first := l.Splits[0]
	s = Sample{File: f.Name(), Hollow: how.hollow(l, first), More: len(l.Splits) > 1}
	for _, split := range l.Splits {
		s.Names = append(s.Names, split.Name)
	}
	for _, t := range types {
		s.Columns = append(s.Columns, plan.Field{Name: t.Name, Type: t.Type, Nullable: t.Nullable, Layout: t.Layout})
		if t.Guessed {
			s.Guessed = append(s.Guessed, t.Name)
		}
	}
	several := how.Joined && len(l.Splits) > 1
	if len(types) == 0 { // first, because what is kept of the first split keeps the connector busy
		err = s.lookAtOthers(ctx, c, l, how)
	}
	switch {
	case err != nil:
	case keep != nil && !e.Follow && !how.Indexed && !(several && 0 <= first.Size && first.Size <= how.Size):
		kept, err = keep.look(ctx, c, l, how.Size+1, f, several)
		if err == nil && !kept { // the first text is short
			if _, err = f.Seek(0, io.SeekStart); err == nil {
				s.More, err = join(ctx, c, l.Splits, f, how.Size+1)
			}
		}
	case how.Joined:
		s.More, err = join(ctx, c, l.Splits, f, how.Size+1)
	default:
		err = how.copy(ctx, c, l, first, f)
	}
	info, statErr := f.Stat()
	err = errors.Join(err, statErr, f.Close())
	typed := len(types) > 0 && !slices.ContainsFunc(types, func(c connector.Column) bool { return c.Type == "" })
	if s.Empty = err == nil && info.Size() == 0 && len(s.Others) == 0; s.Empty && !(e.Follow && typed) {
		err = errs.E(errs.Invalid, op, "%s is empty, so its columns are not known", e.URI).WithHint("try again when it has rows, or write a contract")
	}
	if err != nil {
		return s, errors.Join(err, s.Remove())
	}
	return s, nil
}

// hollow reports whether the middle of a split is left out.
func (how Sampling) hollow(l connector.Listing, split connector.Split) bool {
	return how.Indexed && !how.Whole && l.Ranges && split.Size > 2*how.Size
}

// copy writes the sample of one split.
func (how Sampling) copy(ctx context.Context, c *Client, l connector.Listing, split connector.Split, f *os.File) error {
	part := func(offset, length, most int64) error {
		r, err := c.Read(ctx, split, offset, length)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.NewOffsetWriter(f, offset), io.LimitReader(r, most))
		return errors.Join(err, r.Close())
	}
	const all = 1 << 62
	switch {
	case !how.Indexed && l.Ranges && split.Size > how.Size:
		return part(0, how.Size+1, all)
	case !how.Indexed:
		return part(0, -1, how.Size+1)
	case how.hollow(l, split):
		return errors.Join(part(0, how.Size, all), part(split.Size-how.Size, how.Size, all))
	}
	return part(0, -1, all)
}

// join writes one text after the other, up to a size, and reports whether it left some out.
func join(ctx context.Context, c *Client, splits []connector.Split, w io.Writer, size int64) (more bool, err error) {
	for i, split := range splits {
		if size <= 0 || i == maxJoined {
			return true, nil
		}
		r, err := c.Read(ctx, split, 0, -1)
		if err != nil {
			return false, err
		}
		ends := &ends{w: w}
		n, err := io.Copy(ends, io.LimitReader(r, size))
		if err = errors.Join(err, r.Close()); err != nil {
			return false, err
		}
		// Compressed texts need nothing between them.
		if size -= n; ends.first == '{' && ends.last == '}' && size > 0 {
			if _, err := io.WriteString(w, "\n"); err != nil {
				return false, err
			}
			size--
		}
	}
	return false, nil
}

// ends is a writer that knows the first and the last byte.
type ends struct {
	w           io.Writer
	first, last byte
}

// Write implements io.Writer.
func (e *ends) Write(p []byte) (int, error) {
	if len(p) > 0 {
		if e.first == 0 {
			e.first = p[0]
		}
		e.last = p[len(p)-1]
	}
	return e.w.Write(p)
}
