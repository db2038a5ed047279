package hardware

import (
	"io/fs"
	"strings"
)

// amdReadings reads a card's files in /sys (Documentation/gpu/amdgpu). Models differ in which files they have, and
// reads fail while a card is suspended, so an unreadable file only means that its quantity is unknown.
func amdReadings(machine fs.FS, address string) readings {
	r := readings{}
	for _, source := range []struct {
		quantity
		unit     float64
		patterns []string // alternatives
	}{
		{utilization, 0.01, []string{"gpu_busy_percent"}},
		{memoryUsed, 1, []string{"mem_info_vram_used"}},
		{memorySize, 1, []string{"mem_info_vram_total"}},
		{temperature, 1e-3, []string{"hwmon/*/temp1_input", "hwmon/*/temp2_input"}},
		{power, 1e-6, []string{"hwmon/*/power1_average", "hwmon/*/power1_input"}},
		{uncorrected, 1, []string{"ras/*_err_count", "ras/aca_*"}}, // one file per block, which starts with "ue: COUNT"
	} {
		for _, pattern := range source.patterns {
			files, _ := fs.Glob(machine, pciDevices+address+"/"+pattern) // Glob fails only on a malformed pattern
			for _, file := range files {
				if text, err := fs.ReadFile(machine, file); err == nil {
					r.add(source.quantity, strings.TrimPrefix(string(text), "ue:"), source.unit)
				}
			}
			if _, ok := r[source.quantity]; ok {
				break
			}
		}
	}
	return r
}
