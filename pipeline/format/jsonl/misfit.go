package jsonl

import (
	"errors"

	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk"
)

// SkipUnknown skips the value of a key that matches no column. The line fails if the source must not lose that value.
func (s *Scanner) SkipUnknown() {
	if !s.t.Guesses.NoOtherColumns {
		s.Skip()
	} else if s.Raw() != nil && s.t.IsNewColumn(string(s.key)) {
		s.failField(format.ErrNewColumn)
	}
}

// RejectDuplicate is called for the second value of a column. The line fails if the source must not lose either value.
func (s *Scanner) RejectDuplicate(column int) {
	if len(s.t.Guesses.Types) > 0 && s.t.Columns[column].PartitionValue == nil {
		s.failField(format.ErrDuplicateKey)
	}
}

// preferSyntaxError replaces the error of a value if the rest of its line is not valid JSON, because such a line says
// nothing about the inferred types. The scanner must be at the end of the line.
func (s *Scanner) preferSyntaxError(err error, length uint32) error {
	if _, inValue := errors.AsType[*sdk.RowError](err); !inValue || s.t.Sampled == nil {
		return err
	}
	again := NewScanner(&Table{nullWords: [][]byte{[]byte("NaN")}})
	again.Reset(s.b[s.lineStart:s.lineStart+int(length)], 0, nil)
	again.NextLine()
	for again.NextKey() {
		again.Raw()
	}
	if _, syntaxErr := again.EndLine(); syntaxErr != nil {
		return syntaxErr
	}
	return err
}
