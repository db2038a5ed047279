package plaintext

import (
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Member is a file in an archive.
type Member struct {
	Name string
	Open func() (io.Reader, error)
}

// MemberLister returns the files of an archive that match the pattern how.Member. It may add to t what to close.
type MemberLister func(t *Text, in File, how *plan.Reading) ([]Member, error)

// listMembers is written only while packages are initialized.
var listMembers MemberLister

// RegisterMemberLister is called by package extras while it is initialized.
func RegisterMemberLister(l MemberLister) { listMembers = l }

// OpenMembers returns the files of a ZIP archive that match how.Member, in the order of their names, and what to close once they
// are read. Each is read with the options that WithinArchive returns.
func OpenMembers(r io.Reader, how *plan.Reading) ([]Member, io.Closer, error) {
	t := &Text{}
	if listMembers == nil {
		return nil, t, errs.E(errs.Unimplemented, "read source", "this program does not read ZIP archives")
	}
	members, err := listMembers(t, File{Reader: r, At: readerAt(r)}, how)
	return members, t, err
}

// WithinArchive returns how a file is read that OpenMembers has returned.
func WithinArchive(how plan.Reading) plan.Reading {
	how.Member, how.Compression = "", ""
	return how
}
