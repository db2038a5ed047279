package efi

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/runink/runink/internal/errs"
)

// Partition is a GPT partition, as firmware finds it.
type Partition struct {
	Number         uint32 // from 1
	First, Sectors uint64
	GUID           [16]byte // in the table's byte order
}

// trialEntry is the description by which our boot entry is found again.
const trialEntry = "Runink upgrade"

// BootOnce has the next boot, and only that one, start a file on a partition. path has slashes.
func BootOnce(v Vars, p Partition, path string) error {
	number, err := findEntry(v)
	if err != nil {
		return err
	}
	le := binary.LittleEndian
	// The device path (10.3.5): a hard drive, a file, the end.
	device, err := binary.Append([]byte{4, 1, 42, 0}, le, p)
	if err != nil {
		return err
	}
	file := encode(`\` + strings.ReplaceAll(path, "/", `\`))
	device = slices.Concat(device, []byte{2, 2}, le.AppendUint16([]byte{4, 4}, uint16(4+len(file))), file, []byte{0x7f, 0xff, 4, 0})
	// An active load option (3.1.3).
	option := slices.Concat(le.AppendUint16([]byte{1, 0, 0, 0}, uint16(len(device))), encode(trialEntry), device)
	if err := v.Set(entryName(number), Stored, option); err != nil {
		return err
	}
	if err := list(v, number); err != nil {
		return err
	}
	return v.Set("BootNext"+Global, Stored, le.AppendUint16(nil, number))
}

// list appends an entry to the boot order, because some firmware deletes or reuses the entries that are not in it. It does so
// only behind the entry of this boot: otherwise ours would start at every boot, in the place of a disk's default program.
func list(v Vars, number uint16) error {
	order, err := numbers(v, "BootOrder")
	if err != nil {
		return err
	}
	current, err := numbers(v, "BootCurrent")
	if err != nil || len(current) != 1 || !slices.Contains(order, current[0]) || slices.Contains(order, number) {
		return err
	}
	return setOrder(v, append(order, number))
}

// Unlist takes the entry of BootOnce out of the boot order, where firmware may have moved it to the front.
func Unlist(v Vars) error {
	number, err := findEntry(v)
	if err != nil {
		return err
	}
	order, err := numbers(v, "BootOrder")
	if err != nil || !slices.Contains(order, number) {
		return err
	}
	return setOrder(v, slices.DeleteFunc(order, func(n uint16) bool { return n == number }))
}

func numbers(v Vars, name string) ([]uint16, error) {
	data, err := v.Get(name + Global)
	if err != nil {
		return nil, err
	}
	all := make([]uint16, len(data)/2)
	_, err = binary.Decode(data, binary.LittleEndian, all)
	return all, err
}

func setOrder(v Vars, order []uint16) error {
	data, err := binary.Append(nil, binary.LittleEndian, order)
	if err != nil {
		return err
	}
	return v.Set("BootOrder"+Global, Stored, data)
}

// SkippedBoot says why the firmware has not started the file of BootOnce, or returns "" if nothing shows that.
func SkippedBoot(v Vars) (string, error) {
	number, err := findEntry(v)
	if err != nil {
		return "", err
	}
	option, err := v.Get(entryName(number))
	if err != nil || len(option) == 0 {
		return "the firmware has deleted or overwritten the boot entry of the new image", err
	}
	next, err := numbers(v, "BootNext")
	if slices.Contains(next, number) {
		return "the firmware has ignored BootNext", err
	}
	return "", err
}

// ForgetBoot removes the entry of BootOnce. Firmware ignores a BootNext without an entry.
func ForgetBoot(v Vars) error {
	number, err := findEntry(v)
	if err != nil {
		return err
	}
	if err := Unlist(v); err != nil {
		return err
	}
	return v.Delete(entryName(number))
}

func entryName(number uint16) string { return fmt.Sprintf("Boot%04X%s", number, Global) }

// findEntry returns the number of our entry, or a free one. Firmware counts from 0, and may leave the numbers of
// deleted entries in its boot order, so the search begins far above them.
func findEntry(v Vars) (uint16, error) {
	var free uint16
	for number := uint16(0x0750); number < 0x0800; number++ {
		option, err := v.Get(entryName(number))
		if err != nil || bytes.Contains(option, encode(trialEntry)) {
			return number, err
		}
		if len(option) == 0 && free == 0 {
			free = number
		}
	}
	if free != 0 {
		return free, nil
	}
	return 0, errs.E(errs.Exhausted, "make a boot entry", "no number is free").WithHint("delete unused entries in the firmware's menu")
}

// BootedFrom returns where the running UKI was loaded from: its path in upper case, with slashes but no leading one, and the
// UUID of its partition. A CD has no partition.
func BootedFrom(v Vars) (path, partition string, err error) {
	file, err := v.Get("LoaderImageIdentifier" + loader)
	if err != nil {
		return "", "", err
	}
	id, err := v.Get("LoaderDevicePartUUID" + loader)
	names := strings.FieldsFunc(strings.ToUpper(decode(file)), func(r rune) bool { return r == '/' || r == '\\' })
	return strings.Join(names, "/"), strings.ToLower(decode(id)), err
}

func encode(s string) (out []byte) {
	for _, u := range utf16.Encode([]rune(s + "\x00")) {
		out = binary.LittleEndian.AppendUint16(out, u)
	}
	return out
}

func decode(b []byte) string {
	var units []uint16
	for ; len(b) >= 2; b = b[2:] {
		units = append(units, binary.LittleEndian.Uint16(b))
	}
	return strings.TrimRight(string(utf16.Decode(units)), "\x00")
}
