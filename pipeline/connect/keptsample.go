package connect

import (
	"errors"
	"io"
	"os"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
)

// KeptSample is a Sample that outlives Sample.Remove. Its files have no names, and the garbage collector closes them,
// because an estimate may read them for as long as a compiled pipeline exists.
type KeptSample struct {
	Files []KeptFile
	// SourceBytes is the approximate size of the whole source, or 0 if it is unknown.
	SourceBytes int64
}

// KeptFile is the sample of one split.
type KeptFile struct {
	Name string // of the split
	Data io.ReaderAt
	Size int64 // of Data
	// MiddleOmitted is as in Sample.
	MiddleOmitted bool
}

// Keep opens the files of the sample.
func (s *Sample) Keep() (*KeptSample, error) {
	const op = "sample source"
	kept := &KeptSample{SourceBytes: s.sourceBytes}
	for i, path := range s.Files() {
		f, err := os.Open(path)
		if err != nil {
			return nil, errs.E(errs.Unavailable, op, "%w", err)
		}
		info, err := f.Stat()
		if err != nil {
			return nil, errors.Join(errs.E(errs.Unavailable, op, "%w", err), f.Close())
		}
		file := s.originals[i]
		file.Data, file.Size = f, info.Size()
		kept.Files = append(kept.Files, file)
	}
	return kept, nil
}

func sourceBytes(splits []connector.Split) (total int64) {
	for _, split := range splits {
		total += max(split.Size, split.Estimate)
	}
	return total
}
