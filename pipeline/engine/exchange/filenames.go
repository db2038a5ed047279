package exchange

import (
	"encoding/binary"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine/files"
)

// sentNames returns the table of the file names that frames carry, or nil if they carry none.
func (x *Exchange) sentNames() *files.NameTable {
	if x.Slice.Plan.Stream != nil {
		return nil
	}
	return x.Names
}

// encodeFileNames returns the files that contain the given offsets, or nil if they have no names. Each file is encoded
// as the length of its name in four bytes, its base offset in eight, and its name. A length of zero ends the list.
func encodeFileNames(names *files.NameTable, source string, offsets []int64) (list []byte) {
	var base, end int64
	for _, offset := range offsets {
		if offset < 0 || offset >= base && offset < end {
			continue
		}
		var name string
		if name, base, end = names.Span(source, offset); name != "" {
			list = append(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(list, uint32(len(name))), uint64(base)), name...)
		}
	}
	if list == nil {
		return nil
	}
	return binary.LittleEndian.AppendUint32(list, 0)
}

// decodeFileNames adds the files at the start of a frame's body to names, and returns the rest of the body.
func decodeFileNames(names *files.NameTable, source string, body []byte) ([]byte, error) {
	const lengthSize, headerSize = 4, 12
	for len(body) >= lengthSize {
		n := int(binary.LittleEndian.Uint32(body))
		if n == 0 {
			return body[lengthSize:], nil
		}
		if len(body) < headerSize+n {
			break
		}
		names.Add(source, int64(binary.LittleEndian.Uint64(body[lengthSize:])), string(body[headerSize:][:n]))
		body = body[headerSize+n:]
	}
	return nil, errs.E(errs.Corrupt, "read edge", "the file names of source %s are truncated", source)
}
