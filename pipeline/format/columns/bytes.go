package columns

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/big"
	"strings"
)

// AppendUUID writes the 16 bytes of a UUID as text.
func AppendUUID(dst, b []byte) []byte {
	return fmt.Appendf(dst, "%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// AppendDigits writes a decimal number, counted in its last digit, with all digits.
func AppendDigits(dst []byte, n *big.Int, scale int) []byte {
	digits := n.String()
	if digits[0] == '-' {
		dst, digits = append(dst, '-'), digits[1:]
	}
	if missing := scale + 1 - len(digits); missing > 0 {
		digits = strings.Repeat("0", missing) + digits
	}
	dst = append(dst, digits[:len(digits)-scale]...)
	if scale > 0 {
		dst = append(append(dst, '.'), digits[len(digits)-scale:]...)
	}
	return dst
}

// Signed reads a big-endian integer in two's complement.
func Signed(b []byte) *big.Int {
	n := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(len(b))*8))
	}
	return n
}

// AppendHex writes bytes as PostgreSQL does.
func AppendHex(dst, b []byte) []byte { return hex.AppendEncode(append(dst, `\x`...), b) }

// AppendPackedInterval writes 12 bytes that are months, days and milliseconds, as Avro and Parquet have them.
func AppendPackedInterval(dst, b []byte) []byte {
	unit := func(i int) uint32 { return binary.LittleEndian.Uint32(b[i:]) }
	return AppendInterval(dst, int64(unit(0)), int64(unit(4)), float64(unit(8))/1e3)
}
