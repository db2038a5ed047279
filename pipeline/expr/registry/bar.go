package registry

import (
	"errors"
	"math"
	"strings"

	"github.com/runink/runink/internal/types"
)

func addBar(t table) {
	float := types.Float64
	t.add("bar", takes(float, float, float).returns(types.Text, bar), takes(float, float, float, float).returns(types.Text, bar))
}

// bar draws a value between two bounds in eighths of a character, and fills the width with spaces.
func bar(a *Args) (types.Value, error) {
	const defaultWidth, maxWidth = 80, 1000
	x, low, high := a.Values[0].(float64), a.Values[1].(float64), a.Values[2].(float64)
	width, ok := elementAt(a.Values, 4).(float64)
	if !ok {
		width = defaultWidth
	}
	if !(width >= 1 && width <= maxWidth) {
		return nil, errors.New("the width of a bar must be from 1 to 1000")
	}
	length := width * (x - low) / (high - low)
	switch {
	case x <= low || math.IsNaN(x) || math.IsNaN(low) || math.IsNaN(high):
		length = 0
	case x >= high:
		length = width
	case math.IsNaN(length) || math.IsInf(length, 0):
		return nil, errors.New("a bar needs finite numbers")
	}
	eighths := int(length * 8)
	drawn := strings.Repeat("█", eighths/8) + []string{"", "▏", "▎", "▍", "▌", "▋", "▊", "▉"}[eighths%8]
	return drawn + strings.Repeat(" ", max(int(width)-(eighths+7)/8, 0)), nil
}
