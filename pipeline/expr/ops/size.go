package ops

import "fmt"

// MaxGenerated limits the bytes that a function makes out of smaller arguments.
const MaxGenerated = 128 << 20

// ErrTooLarge is the error of a function that would exceed MaxGenerated.
var ErrTooLarge = fmt.Errorf("the result is too large: the limit is %d MiB", MaxGenerated>>20)

// CheckSize returns ErrTooLarge unless a result may have count parts of the given size in bytes. Every function whose
// result can be a multiple of its arguments calls it before it allocates that result.
func CheckSize(count int64, size int) error {
	if size > 0 && count > int64(MaxGenerated/size) {
		return ErrTooLarge
	}
	return nil
}
