package columns

import (
	"testing"
	"unicode/utf8"
)

func TestAllValidUTF8(t *testing.T) {
	edges := []byte{0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc2}
	for _, at := range []int{0, 28, 31, 63, 66} {
		data := make([]byte, 70)
		for i := range 256 << 9 {
			copy(data[at:], []byte{byte(i), edges[i>>8&7], edges[i>>11&7], edges[i>>14]})
			if want := utf8.Valid(data[:at+1]) && utf8.Valid(data[at+1:]); AllValidUTF8(data, nil) != utf8.Valid(data) || AllValidUTF8(data, []uint32{uint32(at + 1)}) != want {
				t.Fatalf("wrong result for % x at byte %d", data[at:at+4], at)
			}
		}
	}
}
