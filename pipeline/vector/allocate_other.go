//go:build !linux

package vector

import "unsafe"

func prefault(unsafe.Pointer, uintptr) {}
