package job

import (
	"path"
	"strings"
)

// reservedDevices returns patterns of the devices that control the machine, or that each job has of its own.
func reservedDevices() []string {
	return strings.Fields(`/dev/mem /dev/kmem /dev/port /dev/kmsg /dev/console /dev/snapshot /dev/loop-control /dev/mapper/control /dev/ptmx
		/dev/tty[0-9]* /dev/ttyS* /dev/vcs* /dev/watchdog* /dev/tpm* /dev/ipmi* /dev/cpu/*/msr /dev/sg[0-9]* /dev/bsg/* /dev/nvme* /dev/ng[0-9]*
		/dev/pts/* /dev/shm/* /dev/fd/*`)
}

// ReservedDevice returns a device that no job may use, and that a file or a pattern includes, or "" if there is none. A
// pattern may include further ones, so a node must also check the files that match it.
func ReservedDevice(pattern string) string {
	for _, reserved := range reservedDevices() {
		if matches(reserved, pattern) {
			return pattern
		}
		example := strings.NewReplacer("[0-9]*", "0", "*", "0").Replace(reserved)
		for file := example; file != "/"; file = path.Dir(file) {
			if matches(pattern, file) {
				return example
			}
		}
	}
	return ""
}

func matches(pattern, file string) bool {
	matched, err := path.Match(pattern, file)
	return matched && err == nil
}
