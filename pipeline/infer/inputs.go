package infer

import (
	"errors"
	"io"
	"os"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// input is a file, or a member of an archive.
type input struct {
	name   string
	file   int // the place of the file or the archive among those of the source
	member *plaintext.Member
}

// inputsOf returns what a source reads of some files, and a function that closes the archives among them.
func inputsOf(files []string, how *plan.Reading) (inputs []input, closeAll func() error, err error) {
	var open []io.Closer
	closeAll = func() (err error) {
		for _, c := range open {
			err = errors.Join(err, c.Close())
		}
		return err
	}
	for i, name := range files {
		if !how.SeveralMembers() {
			inputs = append(inputs, input{name: name, file: i})
			continue
		}
		if len(inputs) > maxFiles {
			break
		}
		f, err := os.Open(name)
		if err != nil {
			return nil, closeAll, errs.E(errs.NotFound, "read "+name, "%w", err).WithHint("name a file that is there")
		}
		members, list, err := plaintext.OpenMembers(inPlace(f, f), how)
		if open = append(open, list, f); err != nil {
			return nil, closeAll, inFile(name, err)
		}
		for k := range members {
			inputs = append(inputs, input{name: members[k].Name, file: i, member: &members[k]})
		}
	}
	return inputs, closeAll, nil
}

func (in *input) read(formatName string, how plan.Reading, rows, size int) (*Table, error) {
	if in.member == nil {
		return file(in.name, formatName, how, rows, size)
	}
	r, err := in.member.Open()
	if err != nil {
		return nil, err
	}
	t, err := read(r, formatName, how, rows, size)
	if err == nil && t.typed {
		err = errs.E(errs.Invalid, "read source", "a %s file is not read from an archive", t.Format).WithHint("unpack it: such files are compressed inside")
	}
	return t, inFile(in.name, err)
}

// inFile names the file of an error, which may be nil.
func inFile(name string, err error) error {
	if err == nil {
		return nil
	}
	return &errs.Error{Kind: errs.KindOf(err), Op: "read " + name, Hint: errs.HintOf(err), Err: err}
}
