package engine

import (
	"context"
	"errors"
	"io"

	"github.com/runink/runink/pipeline/format/plaintext"
)

// openArchive is a ZIP archive whose members a source reads one after the other, each as a split.
type openArchive struct {
	file Reader
	list io.Closer
}

// expandArchive puts the members of an archive before the splits that remain.
func (s *splitsRoot) expandArchive(ctx context.Context, archive Split) error {
	if err := s.closeArchive(); err != nil || archive.From > 0 { // an archive belongs to the slice with its first part
		return err
	}
	archive.To = 0
	file, err := s.r.job.Inputs[s.b.Name].Open(ctx, archive, 0)
	if err != nil {
		return err
	}
	how := s.b.How()
	members, list, err := plaintext.OpenMembers(file, &how)
	if s.archive = (&openArchive{file, list}); err != nil {
		return err
	}
	splits := make([]Split, len(members))
	for i, m := range members {
		splits[i] = Split{Index: archive.Index, Size: -1, Name: m.Name, told: m.Name, Path: archive.Path, member: func() (Reader, error) {
			r, err := m.Open()
			return memberReader{r, file}, err
		}}
		if archive.told != "" {
			splits[i].told = archive.told + "/" + m.Name
		}
	}
	s.splits = append(splits, s.splits...)
	return nil
}

func (s *splitsRoot) closeArchive() error {
	a := s.archive
	if s.archive = nil; a == nil {
		return nil
	}
	return errors.Join(a.list.Close(), a.file.Close())
}

// memberReader reads a file of an archive, which stays open.
type memberReader struct {
	io.Reader
	archive Reader
}

// Verify implements Reader.
func (m memberReader) Verify() error { return m.archive.Verify() }

// Close implements Reader.
func (memberReader) Close() error { return nil }
