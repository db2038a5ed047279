package sqlfn

import "github.com/runink/runink/pipeline/expr/ops"

// checkGuess fails with the message in its second argument unless the first is true.
func checkGuess(c *Call) {
	c.setBool(true)
	if !c.bool(0) {
		c.fail("%w: %s", ops.ErrGuess, c.text(1))
	}
}
