package simulation

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/filearchive"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/tools/testcluster/tablemodel"
)

// tableWorld is what the runs between tables find outside the cluster, and what they have read inside it.
type tableWorld struct {
	tablemodel.World
	inputs sync.Map // by run, a hash that differs if any of its input rows was written by another run
}

// runTables works for up to two seconds, and writes the row of tablemodel.World, with the run as its note.
func (s *simSlice) runTables(spec *slicechan.Spec) error {
	var input strings.Builder
	for _, in := range spec.Inputs {
		if in.Block == "in" {
			continue
		}
		if err := copyTable(&input, s.files[in.FD-slicechan.FirstFD]); err != nil {
			return err
		}
	}
	world, inputs := &s.k.c.world, sha256.Sum256([]byte(tablemodel.Needed(spec.Params, input.String())))
	if earlier, isRetry := world.inputs.Swap(spec.Run, inputs); isRetry && earlier != inputs {
		s.k.c.violation("two attempts of run %s have read different rows", spec.Run)
	}
	row, _ := world.Row(spec.Params, input.String())
	if _, err := s.step(time.Duration(sha256.Sum256([]byte(spec.Run))[0]) * 8 * time.Millisecond); err != nil {
		return err
	}
	return s.finishWith(spec, fmt.Sprintln(strings.TrimSuffix(row, "\n")+tablemodel.NoteStart+spec.Run))
}

// copyTable copies the one file of a table, or all those in an archive.
func copyTable(to io.Writer, f *os.File) error {
	archive := tar.NewReader(io.NewSectionReader(f, 0, math.MaxInt64))
	if h, err := archive.Next(); err != nil || !filearchive.IsMarker(h) {
		_, err := io.Copy(to, io.NewSectionReader(f, 0, math.MaxInt64))
		return err
	}
	for {
		if _, err := archive.Next(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if _, err := io.Copy(to, archive); err != nil {
			return err
		}
	}
}
