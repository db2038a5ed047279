// Package arch lists the processor architectures of nodes, and the names that other software has for them.
package arch

import (
	"cmp"
	"debug/elf"
	"debug/pe"
	"runtime"
	"slices"

	"github.com/runink/runink/internal/errs"
)

// The names, which are those of Go and Debian. A stored record that names none means AMD64.
const (
	AMD64 = "amd64"
	ARM64 = "arm64"
)

// Arch is an architecture.
type Arch struct {
	Name   string
	GNU    string // in the names of compilers, library folders and QEMU
	EFI    string // in the names of boot programs
	Serial string // the first serial line
	ELF    elf.Machine
	PE     uint16
}

var all = []Arch{
	{AMD64, "x86_64", "x64", "ttyS0", elf.EM_X86_64, pe.IMAGE_FILE_MACHINE_AMD64},
	{ARM64, "aarch64", "aa64", "ttyAMA0", elf.EM_AARCH64, pe.IMAGE_FILE_MACHINE_ARM64},
}

func find(is func(Arch) bool) Arch {
	if at := slices.IndexFunc(all, is); at >= 0 {
		return all[at]
	}
	return Arch{}
}

// Named returns the zero Arch for an unknown name, as OfELF and OfPE do for an unknown machine.
func Named(name string) Arch { return find(func(a Arch) bool { return a.Name == cmp.Or(name, AMD64) }) }

// OfELF returns the architecture of a Linux program.
func OfELF(m elf.Machine) Arch { return find(func(a Arch) bool { return a.ELF == m }) }

// OfPE returns the architecture of an EFI program.
func OfPE(m uint16) Arch { return find(func(a Arch) bool { return a.PE == m }) }

// Own is the architecture of this program.
func Own() Arch { return Named(runtime.GOARCH) }

// Check refuses names that no node has.
func Check(names ...string) error {
	for _, name := range names {
		if name == "" || Named(name).Name == "" {
			return errs.E(errs.Invalid, "", "%.40q is not an architecture of nodes", name).WithField("arch").WithHint("use %s or %s", AMD64, ARM64)
		}
	}
	return nil
}
