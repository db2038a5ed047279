package hardware

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestFindGPUs(t *testing.T) {
	const pci, nvidia = "sys/bus/pci/devices/0000:", "proc/driver/nvidia/gpus/0000:"
	machine := fstest.MapFS{}
	for name, text := range map[string]string{
		pci + "01:00.0/vendor":         "0x10de\n",
		nvidia + "01:00.0/information": "Model: \t\t NVIDIA H100 80GB HBM3\nIRQ: 1\nDevice Minor: \t 1\n",
		pci + "01:00.1/vendor":         "0x10de\n", // the card's audio function
		pci + "02:00.0/vendor":         "0x10de\n",
		nvidia + "02:00.0/information": "Model: \t\t NVIDIA GeForce RTX 4090\nDevice Minor: \t 0\n",
		pci + "03:00.0/vendor":         "0x1002\n",
		pci + "03:00.0/product_name":   "AMD Instinct MI250X\n",
		pci + "03:00.0/drm/renderD129": "",
		pci + "04:00.0/vendor":         "0x8086\n",
		pci + "04:00.0/drm/renderD128": "",
		"dev/kfd":                      "",
	} {
		machine[name] = &fstest.MapFile{Data: []byte(text)}
	}
	for listed, want := range map[string]string{
		"":                                  "[{h100 h100_80gb [/dev/nvidia1] -1 0000:01:00.0 } {rtx4090 geforce_rtx_4090 [/dev/nvidia0] -1 0000:02:00.0 } {mi250x mi250x [/dev/dri/renderD129] -1 0000:03:00.0 }]",
		"# none\n":                          "[]",
		"a /dev/x /dev/c # 0\n\nb /dev/y\n": "[{a  [/dev/x /dev/c] -1  } {b  [/dev/y] -1  }]",
		"a /dev/nvidia0\n":                  "[{a geforce_rtx_4090 [/dev/nvidia0] -1 0000:02:00.0 }]",
		"a /dev/x\n/dev/y\n":                "gpus:2: expected a lower-case GPU type",
		"a /dev/x\na /dev/x\n":              "gpus:2: /dev/x is already used by an earlier GPU",
	} {
		dir := t.TempDir()
		if listed != "" {
			if err := os.WriteFile(dir+"/"+gpuFile, []byte(listed), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got := fmt.Sprint(findGPUs(dir, nil, machine)); !strings.Contains(got, want) {
			t.Errorf("with the list %q: %s, want %s", listed, got, want)
		}
	}
}

func TestAMDOnly(t *testing.T) {
	for devices, want := range map[string]bool{
		"/dev/dri/renderD128 /dev/kfd":                true,
		"/dev/dri/renderD128 /dev/kfd /dev/nvidiactl": true,
		"/dev/dri/renderD128":                         false,
		"/dev/kfd /dev/nvidia0 /dev/dri/renderD128":   false,
	} {
		if AMDOnly(strings.Fields(devices)) != want {
			t.Errorf("%s: want %v", devices, want)
		}
	}
}

func TestModelsWithOneKindHaveTheirOwnNames(t *testing.T) {
	for name, want := range map[string]string{
		"NVIDIA A100-SXM4-80GB":          "a100 a100_80gb",
		"NVIDIA A100 80GB PCIe":          "a100 a100_80gb",
		"NVIDIA A100-PCIE-40GB":          "a100 a100_40gb",
		"Quadro RTX 6000":                "rtx6000 quadro_rtx_6000",
		"NVIDIA RTX 6000 Ada Generation": "rtx6000 rtx_6000_ada_generation",
		"NVIDIA GeForce RTX 2080 Ti":     "rtx2080 geforce_rtx_2080_ti",
		"NVIDIA H100 PCIe":               "h100 h100_pcie",
	} {
		if got := gpuKind(name) + " " + gpuModel(name); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}
