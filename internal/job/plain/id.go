package plain

import (
	"crypto/rand"
	"strconv"
	"strings"
	"time"
)

// NewID returns a unique name that sorts by the time at which it was made. The control plane stores keys with such names
// side by side, so a burst of submissions changes few pages of its tables.
func NewID() string {
	return strconv.FormatInt(time.Now().UnixMicro(), 32) + strings.ToLower(rand.Text()[:16])
}
