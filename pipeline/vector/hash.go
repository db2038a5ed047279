package vector

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
)

// The fractional parts of the square roots of 2, 3 and 5, made odd.
const (
	hashStart  = 0x6a09e667f3bcc909
	hashFactor = 0xbb67ae8584caa73b
	hashNull   = 0x3c6ef372fe94f82b
)

func fold(h, word uint64) uint64 {
	hi, lo := bits.Mul64(h^word, hashFactor)
	return hi ^ lo
}

// Hash returns a hash of the key columns for each of the n rows. The hash depends only on the values, and not on the
// process, the integer width or the batch, so that all machines compute the same hash for a key. Floats must be
// normalized with Canonical first.
func Hash(dst []uint64, keys []*Vector, n int) []uint64 {
	dst = fill(Sized(dst, n), hashStart)
	for _, v := range keys {
		if v.Kind == Text {
			hashTexts(dst, v)
		} else {
			for i, w := range v.N[:len(dst)] {
				dst[i] = fold(dst[i], uint64(w))
			}
		}
		for i, hi := range v.Hi {
			if hi != 0 {
				dst[i] = fold(dst[i], uint64(hi))
			}
		}
		for i, null := range v.Null {
			dst[i] ^= hashNull * uint64(Bit(null))
		}
	}
	return dst
}

func hashTexts(dst []uint64, v *Vector) {
	data := v.Data
	for i, w := range v.N[:len(dst)] {
		from, n := int(w>>lengthBits), int(w&MaxText)
		h := dst[i] + uint64(n)*hashNull
		if n <= 8 {
			dst[i] = fold(h, loadShortText(data, from, n))
			continue
		}
		b := data[from : from+n]
		last := binary.LittleEndian.Uint64(b[n-8:])
		for ; len(b) > 8; b = b[8:] {
			h = fold(h, binary.LittleEndian.Uint64(b))
		}
		dst[i] = fold(h, last)
	}
}

// Canonical sets the vector to the floats of src, normalized so that equal values have equal bits: negative zero
// becomes zero, and all NaNs become the same NaN.
func (v *Vector) Canonical(src *Vector) {
	v.Reset(Float, src.Len())
	v.Null = append(v.Null, src.Null...)
	out := v.Floats()
	for i, f := range src.Floats() {
		switch {
		case math.IsNaN(f):
			f = math.NaN()
		case f == 0:
			f = 0
		}
		out[i] = f
	}
}

// Same reports whether row i of a and row k of b have identical words or strings. Two nulls count as identical.
func Same(a *Vector, i int, b *Vector, k int) bool {
	if a.IsNull(i) != b.IsNull(k) {
		return false
	}
	if a.Kind == Text {
		return bytes.Equal(a.Bytes(i), b.Bytes(k))
	}
	return a.N[i] == b.N[k] && a.High(i) == b.High(k)
}

// AllSame reports whether Same(a, i, b, bRows[i]) is true for every row i of a. It skips rows for which bRows[i] is
// negative.
func AllSame(a, b *Vector, bRows []int32) bool {
	if len(a.Null)+len(b.Null)+len(a.Hi)+len(b.Hi) > 0 {
		for i, k := range bRows {
			if k >= 0 && (a.IsNull(i) != b.IsNull(int(k)) || a.High(i) != b.High(int(k))) {
				return false
			}
		}
	}
	if a.Kind == Text {
		return allSameTexts(a, b, bRows)
	}
	diffBits, words := int64(0), a.N[:len(bRows)]
	for i, k := range bRows {
		if k >= 0 {
			diffBits |= words[i] ^ b.N[k]
		}
	}
	return diffBits == 0
}

func allSameTexts(a, b *Vector, bRows []int32) bool {
	diffBits, words := uint64(0), a.N[:len(bRows)]
	for i, k := range bRows {
		if k < 0 {
			continue
		}
		x, y := words[i], b.N[k]
		if (x^y)&MaxText != 0 {
			return false
		}
		p, q, n := int(x>>lengthBits), int(y>>lengthBits), int(x&MaxText)
		switch le := binary.LittleEndian; {
		case n <= 8:
			diffBits |= loadShortText(a.Data, p, n) ^ loadShortText(b.Data, q, n)
		case n <= 16:
			diffBits |= (le.Uint64(a.Data[p:]) ^ le.Uint64(b.Data[q:])) | (le.Uint64(a.Data[p+n-8:]) ^ le.Uint64(b.Data[q+n-8:]))
		case !bytes.Equal(a.Data[p:p+n], b.Data[q:q+n]):
			return false
		}
	}
	return diffBits == 0
}

// SelectText returns the subset of rows whose string equals text or, if equal is false, differs from text.
func (v *Vector) SelectText(dst, rows []int32, text string, equal bool) []int32 {
	dst = Sized(dst, len(rows))
	prefixLen := min(len(text), 8)
	n, length, prefixWord, data := 0, int64(len(text)), loadBytewise([]byte(text[:prefixLen])), v.Data
	for _, i := range rows {
		w := v.N[i]
		same := uint64(w&MaxText^length)|(loadShortText(data, int(w>>lengthBits), min(prefixLen, int(w&MaxText)))^prefixWord) == 0
		if length > 8 && same {
			same = string(v.Bytes(int(i))) == text
		}
		dst[n] = i
		n += Bit(same == equal)
	}
	return dst[:n]
}
