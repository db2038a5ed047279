package infer

import (
	"errors"
	"io"
	"os"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// input is a file, or a member of an archive.
type input struct {
	name   string
	file   int // index of the file or archive among the source's files
	member *plaintext.Member

	isTruncated bool // the file is the start of a longer one
}

// inputsOf returns the inputs that a source reads from files, and a function that closes any archives it opened.
func inputsOf(files, truncated []string, opts *plan.ReadOptions) (inputs []input, closeAll func() error, err error) {
	var closers []io.Closer
	closeAll = func() (err error) {
		for _, c := range closers {
			err = errors.Join(err, c.Close())
		}
		return err
	}
	for i, name := range files {
		if !opts.HasMemberPattern() {
			inputs = append(inputs, input{name: name, file: i, isTruncated: slices.Contains(truncated, name)})
			continue
		}
		if len(inputs) > maxFiles {
			break
		}
		f, err := os.Open(name)
		if err != nil {
			return nil, closeAll, errs.E(errs.NotFound, "read "+name, "%w", err).WithHint("check that the file exists")
		}
		members, archive, err := plaintext.OpenMembers(preferRandomAccess(f, f), opts)
		closers = append(closers, archive, f)
		if err != nil {
			return nil, closeAll, wrapFileError(name, err)
		}
		for k := range members {
			inputs = append(inputs, input{name: members[k].Name, file: i, member: &members[k]})
		}
	}
	return inputs, closeAll, nil
}

func (in *input) read(formatName string, opts plan.ReadOptions, rows, size int) (*Table, error) {
	if in.member == nil {
		return readFile(in.name, formatName, opts, rows, size, in.isTruncated)
	}
	r, err := in.member.Open()
	if err != nil {
		return nil, err
	}
	t, err := read(r, formatName, opts, rows, size, false)
	if err == nil && t.hasSchema {
		err = errs.E(errs.Invalid, "read source", "cannot read a %s file from an archive", t.Format).WithHint("extract the file first; this format has its own compression")
	}
	return t, wrapFileError(in.name, err)
}

// wrapFileError adds the file name to err. It returns nil if err is nil.
func wrapFileError(name string, err error) error {
	if err == nil {
		return nil
	}
	return &errs.Error{Kind: errs.KindOf(err), Op: "read " + name, Hint: errs.HintOf(err), Err: err}
}
