package bmc

import (
	"strings"
	"testing"
)

func TestKindOfOptionsThatNameACard(t *testing.T) {
	for name, want := range map[string]string{
		"NIC in Slot 2 Port 1: FlexBoot":  "network",
		"Integrated NIC 1 Port 1: IBA XE": "network",
		"HTTP Device 1: Integrated NIC 1": "http",
		"Virtual USB NIC":                 "other",
		"SONiC":                           "other",
	} {
		if got := (bootOptionResource{DisplayName: name}).kind(); got != want {
			t.Errorf("kind of %q = %s, want %s", name, got, want)
		}
	}
}

// Vendors spell the same words with spaces, capitals, underscores and numbers.
func TestKindOfOptionsThatHaveOnlyAName(t *testing.T) {
	for want, phrases := range map[string][]string{
		"network": {"Network", "UEFI Network", "Network Boot", "Onboard LAN", "Ethernet", "PXE Network"},
		"disk":    {"Hard Disk", "UEFI Hard Disk", "Hard Drive", "Internal HDD", "Internal SSD"},
		"cd":      {"CD/DVD Rom", "UEFI CD", "Virtual Optical Drive"},
		"http":    {"HTTP Network", "Network HTTP"},
		"other":   {"USB Storage", "USB Hard Disk", "USB Network", "Embedded Shell", "Plan B", "Setup"},
	} {
		for _, phrase := range phrases {
			for _, name := range []string{phrase, phrase + " 1", strings.ToUpper(phrase), strings.ReplaceAll(phrase, " ", "_")} {
				if got := (bootOptionResource{DisplayName: name}).kind(); got != want {
					t.Errorf("kind of %q = %s, want %s", name, got, want)
				}
			}
		}
	}
	for name, want := range map[string]string{"HardDisk": "disk", "UEFIHardDisk": "disk", "UefiNetwork": "network", "OnboardLAN1": "network", "CD/DVDRom": "cd", "USBStorage": "other"} {
		if got := (bootOptionResource{DisplayName: name}).kind(); got != want {
			t.Errorf("kind of %q = %s, want %s", name, got, want)
		}
	}
}
