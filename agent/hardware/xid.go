package hardware

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// faultyXids are the Xids after which a card needs a reset or a repair. The list names these instead of the harmless
// ones, because programs can cause many different Xids, and an array of faulty jobs must not drain a whole partition.
var faultyXids = map[string]string{
	"48":  "double-bit ECC error",
	"62":  "internal microcontroller halted",
	"64":  "failed to remap faulty memory",
	"74":  "NVLink error",
	"79":  "fallen off the bus",
	"95":  "uncontained memory error",
	"119": "GSP timeout",
	"120": "GSP error",
	"140": "unrecovered ECC error",
	"143": "initialization error",
}

// loggedFaults returns the faults of the given cards and of NVSwitches in the records of /dev/kmsg, starting at the
// sequence number from. It also returns the sequence number for the next call.
func loggedFaults(records []string, from uint64, addresses []string) (faults []string, next uint64) {
	// Priorities above 7 come from user space. The driver's text must start the message, because other messages quote
	// names that users choose.
	xid := regexp.MustCompile(`^[0-7],(\d+),[^;]*;(NVRM: |nvidia-nvswitch\d+: S)Xid \(PCI:([0-9a-f:.]+)[^)]*\): (\d+),(.*)`)
	recovery := regexp.MustCompile(`to 0x\w+ \(([\w ]*(?:Reset|Reboot)[\w ]*)\)$`)
	next = from
	for _, record := range records {
		m := xid.FindStringSubmatch(record)
		if m == nil {
			continue
		}
		sequence, err := strconv.ParseUint(m[1], 10, 64)
		if err != nil || sequence < from {
			continue
		}
		next = sequence + 1
		isSwitch, address, code, detail := m[2] != "NVRM: ", m[3], m[4], m[5]
		meaning := faultyXids[code]
		if action := recovery.FindStringSubmatch(detail); code == "154" && action != nil {
			meaning = action[1] // newer drivers say themselves what another Xid requires
		}
		card := slices.IndexFunc(addresses, func(a string) bool { return strings.HasPrefix(a, address) }) // the log omits the function
		if isSwitch && strings.HasPrefix(detail, " Fatal") {
			faults = append(faults, fmt.Sprintf("NVSwitch %s: fatal SXid %s", address, code))
		} else if !isSwitch && card >= 0 && meaning != "" {
			faults = append(faults, fmt.Sprintf("GPU %s: Xid %s (%s)", addresses[card], code, meaning))
		}
	}
	return faults, next
}
