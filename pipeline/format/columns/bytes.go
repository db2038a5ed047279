package columns

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"

	"github.com/runink/runink/internal/plan"
)

// AppendUUID appends the text form of the 16-byte UUID b.
func AppendUUID(dst, b []byte) []byte {
	dst = hex.AppendEncode(dst, b[:4])
	for _, part := range [][]byte{b[4:6], b[6:8], b[8:10], b[10:]} {
		dst = hex.AppendEncode(append(dst, '-'), part)
	}
	return dst
}

// Signed decodes a big-endian two's complement integer.
func Signed(b []byte) *big.Int {
	n := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(len(b))*8))
	}
	return n
}

// AppendHex appends b in PostgreSQL's hex format.
func AppendHex(dst, b []byte) []byte { return hex.AppendEncode(append(dst, `\x`...), b) }

// AppendStored converts text to the binary form in which field f is stored, such as a UUID or an interval, and
// appends it.
func AppendStored(dst, text []byte, f *plan.Field) ([]byte, error) {
	if f.IsEnum() {
		return append(dst, text...), nil
	}
	start := len(dst)
	switch f.Stored {
	case "", plan.Binary:
		return append(dst, text...), nil
	case plan.Interval:
		return SignedIntervals.Pack(dst, text)
	case plan.UUID:
		if len(text) != 36 || text[8] != '-' || text[13] != '-' || text[18] != '-' || text[23] != '-' {
			return dst, errUUID
		}
		for _, part := range [][]byte{text[:8], text[9:13], text[14:18], text[19:23], text[24:]} {
			var err error
			if dst, err = hex.AppendDecode(dst, part); err != nil {
				return dst[:start], errUUID
			}
		}
		return dst, nil
	}
	digits, hasPrefix := bytes.CutPrefix(text, []byte(`\x`))
	dst, err := hex.AppendDecode(dst, digits)
	if !hasPrefix || err != nil {
		return dst[:start], errHex
	}
	if n := f.FixedLength(); n > 0 && len(dst)-start != n {
		return dst[:start], fmt.Errorf("the value has %d bytes, but the output column requires %d%s", len(dst)-start, n, castHint)
	}
	return dst, nil
}

const castHint = `; cast the column to "string" to write it as text`

var (
	errUUID = errors.New("the output column stores UUIDs, but the value is not a UUID" + castHint)
	errHex  = errors.New(`the output column stores bytes, but the value is not \x followed by two hexadecimal digits per byte` + castHint)
)
