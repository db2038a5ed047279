package registry

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/types"
)

func addEncodings(t table) {
	t.add("encode", unary(func(s string) []byte { return []byte(s) }), checkedBinary(encodeAs))
	t.add("decode", checkedUnary(func(b []byte) (string, error) { return validText(string(b)) }), checkedBinary(decodeAs), checkedBinary(decodeLeniently))
	t.add("base64 to_base64", unary(base64.StdEncoding.EncodeToString))
	t.add("from_base64", checkedUnary(base64.StdEncoding.DecodeString))
	t.add("hex to_hex", inBase(16), unary(upperHex[string]), unary(upperHex[[]byte]))
	t.add("unhex from_hex", checkedUnary(func(s string) ([]byte, error) { return hex.DecodeString(padDigits(s, 2)) }))
	t.add("bin to_binary", inBase(2), unary(binaryDigits))
	t.add("unbin from_binary", checkedUnary(parseBinaryDigits))
	t.add("url_encode", unary(func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }))
	t.add("url_decode", checkedUnary(decodeURL))
}

func validText(s string) (string, error) {
	if !utf8.ValidString(s) {
		return "", errors.New("the bytes are not valid UTF-8")
	}
	return s, nil
}

func decodeLeniently(b []byte, mode string) (string, error) {
	replacement, ok := map[string]string{"replace": "?", "ignore": ""}[strings.ToLower(mode)]
	if strings.EqualFold(mode, "strict") || utf8.Valid(b) {
		return validText(string(b))
	}
	if !ok {
		return "", errors.New("the treatment of invalid bytes is not one of 'strict', 'replace' and 'ignore'")
	}
	var out strings.Builder
	for len(b) > 0 {
		r, size := utf8.DecodeRune(b)
		if r == utf8.RuneError && size == 1 {
			out.WriteString(replacement)
		} else {
			out.WriteRune(r)
		}
		b = b[size:]
	}
	return out.String(), nil
}

var errEncoding = errors.New("the encoding must be 'hex' or 'base64'")

func encodeAs(b []byte, encoding string) (string, error) {
	switch strings.ToLower(encoding) {
	case "hex":
		return hex.EncodeToString(b), nil
	case "base64":
		const bytesPerLine = 57 // as in MIME
		var out []byte
		for line := range slices.Chunk(b, bytesPerLine) {
			out = base64.StdEncoding.AppendEncode(out, line)
			if len(line) == bytesPerLine {
				out = append(out, '\n')
			}
		}
		return string(out), nil
	}
	return "", errEncoding
}

func decodeAs(s, encoding string) ([]byte, error) {
	switch strings.ToLower(encoding) {
	case "hex":
		return hex.DecodeString(s)
	case "base64":
		return base64.StdEncoding.DecodeString(s)
	}
	return nil, errEncoding
}

func inBase(base int) Overload {
	return takes(anyInteger).returns(types.Text, func(a *Args) (types.Value, error) {
		return strings.ToUpper(twosComplement(a.Values[0], max(a.Params[0].Bits, 64)).Text(base)), nil
	})
}

func upperHex[T string | []byte](s T) string { return fmt.Sprintf("%X", s) }

// padDigits adds leading zeros up to whole bytes.
func padDigits(s string, perByte int) string {
	return strings.Repeat("0", (perByte-len(s)%perByte)%perByte) + s
}

func binaryDigits(s string) string {
	var out []byte
	for _, b := range []byte(s) {
		out = fmt.Appendf(out, "%08b", b)
	}
	return string(out)
}

func parseBinaryDigits(s string) (out []byte, _ error) {
	for digits := range slices.Chunk([]byte(padDigits(s, 8)), 8) {
		b, err := strconv.ParseUint(string(digits), 2, 8)
		if err != nil {
			return nil, fmt.Errorf("%.100q has other digits than 0 and 1", s)
		}
		out = append(out, byte(b))
	}
	return out, nil
}

// decodeURL keeps a percent sign that starts no escape, as browsers do.
func decodeURL(s string) (string, error) {
	pieces := strings.Split(s, "%")
	out := []byte(pieces[0])
	for _, piece := range pieces[1:] {
		if b, err := hex.DecodeString(piece[:min(len(piece), 2)]); err == nil && len(b) == 1 {
			out = append(append(out, b...), piece[2:]...)
		} else {
			out = append(append(out, '%'), piece...)
		}
	}
	return validText(string(out))
}
