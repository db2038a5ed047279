package worker

import (
	"sync/atomic"

	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/scratch"
)

// limitedSpace limits the total size of a query's temporary files, because all clients share the endpoint's disk.
type limitedSpace struct {
	scratch.Space
	limit int64
	used  atomic.Int64
}

// New implements scratch.Space.
func (s *limitedSpace) New() (scratch.File, error) {
	f, err := s.Space.New()
	if err != nil {
		return nil, err
	}
	return &limitedFile{File: f, space: s}, nil
}

// limitedFile counts discarded blocks until it is closed, because not every file system frees them.
type limitedFile struct {
	scratch.File
	space *limitedSpace
	size  int64
}

func (f *limitedFile) WriteAt(p []byte, offset int64) (int, error) {
	growth := max(0, offset+int64(len(p))-f.size)
	f.size += growth
	if f.space.used.Add(growth) > f.space.limit {
		return 0, &Error{
			Code: "53100", Message: "the query needs more than " + units.Size(f.space.limit) + " of temporary files",
			Hint: "run it on the cluster with runink sql --herd, or raise --query-disk",
		}
	}
	return f.File.WriteAt(p, offset)
}

func (f *limitedFile) Close() error {
	f.space.used.Add(-f.size)
	f.size = 0
	return f.File.Close()
}
