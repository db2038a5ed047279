package connect

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
)

const (
	// maxOthers is how many files are looked at beside the first: each is a request or two.
	maxOthers = 15
	// otherSize is how much of each is read. It holds a block of bzip2, and the footer of most Parquet files.
	otherSize = 1 << 20
	// maxWhole is the size of the largest one that is read where only all of it tells its columns.
	maxWhole = 16 << 20
)

// lookAtOthers samples further files of a source. They are spread over the list and include the last one, because columns
// are mostly added and dropped as time goes on.
func (s *Sample) lookAtOthers(ctx context.Context, c *Client, l connector.Listing, how Sampling) (err error) {
	const op = "look at the source"
	last, size := len(l.Splits)-1, int64(0)
	for _, split := range l.Splits {
		size += split.Size
	}
	// Without ranges, JSON lines are messages. Short files of them are in the first sample.
	if last == 0 || how.Joined && (!l.Ranges || last < maxJoined && size <= how.Size) {
		return nil
	}
	if s.dir, err = os.MkdirTemp("", "runink-samples-"); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	// Until a file surely has rows, the next one may be the one that decides the types.
	hasRows := l.Splits[0].Size > otherSize
	for i, n := 1, min(last, maxOthers); i <= n; i++ {
		split, part := l.Splits[i*last/n], how
		if hasRows {
			part.Size = otherSize
		}
		if split.Size == 0 || how.Indexed && !part.hollow(l, split) && (split.Size < 0 || split.Size > maxWhole) {
			continue
		}
		hasRows = hasRows || split.Size > otherSize
		name := filepath.Join(s.dir, strconv.Itoa(i), fileName(split))
		if err := os.Mkdir(filepath.Dir(name), 0o700); err != nil {
			return errs.E(errs.Unavailable, op, "%w", err)
		}
		f, err := os.Create(name)
		if err != nil {
			return errs.E(errs.Unavailable, op, "%w", err)
		}
		if err := errors.Join(part.copy(ctx, c, l, split, f), f.Close()); err != nil {
			return err
		}
		s.Others = append(s.Others, name)
	}
	return nil
}

// fileName is the end of a split's name, for messages about its sample.
func fileName(split connector.Split) string {
	name := filepath.Base(split.Name)
	if len(name) > 200 || name == "." || !filepath.IsLocal(name) || strings.ContainsRune(name, 0) {
		return "another file"
	}
	return name
}
