package sqlfn

import (
	"encoding/hex"
	"strings"

	"github.com/runink/runink/internal/types"
)

// The engine holds a binary value as hexPrefix and hexadecimal digits.
const hexPrefix = `\x`

func binaryFunctions() map[string]*Func {
	return map[string]*Func{
		"as_binary": {"t>x", 0, nil, func(c *Call) { c.setText(c.text(0)) }},
		"to_binary": {"t>x", CanFail, nil, func(c *Call) {
			c.setAppended(hex.AppendEncode(append(c.Out.Data, hexPrefix...), c.binary(0)))
		}},
		// The result may not be UTF-8, so it is only good as the argument of a function of bytes.
		"raw_bytes": {"t>t", CanFail, nil, func(c *Call) { c.setText(view(c.binary(0))) }},
	}
}

// binary returns the bytes that a text stands for: \xff00 as in PostgreSQL, \xFF\x00 as in DuckDB, or else its own.
func (c *Call) binary(arg int) []byte {
	text := c.text(arg)
	if !strings.Contains(text, `\`) {
		return c.bytes(arg)
	}
	value, err := hex.DecodeString(strings.ReplaceAll(text, hexPrefix, ""))
	if err == nil && strings.HasPrefix(text, hexPrefix) {
		return value
	}
	parsed, err := types.Binary.Parse(text)
	if err != nil {
		c.fail(`a binary value with a backslash must be \x and pairs of hexadecimal digits`)
		return nil
	}
	return parsed.([]byte)
}
