package netboot

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/node/nodecfg"
)

// Machine is the identity that a machine reports when it requests its script.
type Machine struct {
	MAC      string // in a format that the API's ParseMAC accepts; not authenticated
	UUID     string // firmware UUID; empty if there is none
	Firmware Firmware
}

// Request is a machine's request for boot instructions.
type Request struct {
	Machine
	Address string // source address of the request
	// CannotInstall is the reason why the server has no install source, or nil if a source is available. If it is
	// set, Config.Ask must not tell the machine to install to disk.
	CannotInstall error
}

// Answer tells a machine which node to boot as, or to wait.
type Answer struct {
	// KernelArgs are the kernel arguments. If nil, the machine does not boot yet, and retries.
	KernelArgs []string
	Node       string
	// Messages holds the lines to show on the machine's screen: why the machine is waiting, or its node name.
	Messages []string
	// Unknown is true if the machine has not been admitted. Such a machine may not be intended as a node at all, so
	// it moves on to its next boot device after unknownMachineTimeout.
	Unknown bool
}

// requestsInstall reports whether the kernel arguments tell a machine to install to disk.
func requestsInstall(args []string) bool {
	return slices.ContainsFunc(args, func(w string) bool { return strings.HasPrefix(w, nodecfg.Prefix+"install=") })
}

// maxCommandLine is the maximum length of a kernel command line on amd64.
const maxCommandLine = 2047

// retryInterval is how long a machine waits between requests, and unknownMachineTimeout is how long a machine that
// has not been admitted keeps retrying.
const (
	retryInterval         = 5 * time.Second
	unknownMachineTimeout = 10 * time.Minute
)

// nextDevice exits iPXE with a failure status, because UEFI firmware tries the next boot device only after a
// failure.
const nextDevice = "exit 1"

// retryPrompt returns an iPXE command that waits for retryInterval. Pressing Escape during the wait aborts the
// network boot.
func retryPrompt() string {
	return fmt.Sprintf("prompt --key 0x1b --timeout %d Esc: boot from the next device && %s ||", retryInterval.Milliseconds(), nextDevice)
}

// firstScript returns the script whose URL the DHCP reply gives to iPXE. The script makes iPXE request a second
// script and send the machine's identity with that request. This step is needed because only iPXE knows the
// human-readable UUID and the boot NIC.
func firstScript(base string) string {
	machineURL := base + "/machine?mac=${netX/mac:hexhyp}&uuid=${uuid}&platform=${platform}"
	return lines("#!ipxe", ":ask", "chain --autofree --replace "+machineURL+" ||",
		echo("the netboot service is not responding. This machine will retry"), retryPrompt(), "goto ask")
}

// retryScript returns the end of a script, which runs the commands in before, waits, and fetches the machine's
// script again.
func retryScript(base string, m Machine, before ...string) string {
	return lines(":again") + lines(append(before, retryPrompt(), "imgfree", "chain --autofree --replace "+base+machinePath(m)+" || goto again")...)
}

func machinePath(m Machine) string {
	return "/machine?" + url.Values{"mac": {m.MAC}, "uuid": {m.UUID}, "platform": {platformOf(m.Firmware)}}.Encode()
}

// waitScript returns a script that shows why the machine is waiting, and then retries.
func waitScript(base string, m Machine, a Answer) string {
	out := []string{"#!ipxe"}
	for _, s := range a.Messages {
		out = append(out, echo(s))
	}
	if !a.Unknown {
		return lines(out...) + retryScript(base, m)
	}
	out = append(out, echo(fmt.Sprintf("it will retry for %.0f minutes, and then boot from its next device", unknownMachineTimeout.Minutes())))
	// iPXE counts the attempts in a setting that persists across scripts.
	return lines(out...) + retryScript(base, m, "inc asked ||", fmt.Sprintf("iseq ${asked} %d && %s ||", unknownMachineTimeout/retryInterval, nextDevice))
}

// bootScript returns a script that boots img with the answer's kernel arguments. If a transfer fails, the machine
// requests a new script and so gets a new token, because the old token may have been intercepted.
func bootScript(base string, m Machine, img Image, a Answer, extraArgs []string, origin string) (string, error) {
	initrd := img.Initramfs
	if img.Install != nil && requestsInstall(a.KernelArgs) {
		// By default the kernel unpacks into a tmpfs, and truncates files once half of the memory is used.
		initrd, extraArgs = img.Install, append(slices.Clip(extraArgs), "rootfstype=ramfs")
	}
	args := nodecfg.KernelLine(arch.Named(arch.AMD64).Serial, slices.Concat(extraArgs, a.KernelArgs))
	cmdline := "initrd=" + initrd.Name + " " + args
	if len(cmdline) > maxCommandLine {
		return "", errs.E(errs.Invalid, "write script", "the kernel command line of node %s is %d bytes, over the limit of %d", a.Node, len(cmdline), maxCommandLine)
	}
	if len(cmdline)+len(origin) < maxCommandLine { // the machine can boot without these arguments
		cmdline += " " + origin
	}
	if strings.ContainsAny(args, "$\n\r") || strings.Contains(args, "||") || strings.Contains(args, "&&") {
		return "", errs.E(errs.Invalid, "write script", "the kernel command line of node %s contains characters that iPXE would interpret", a.Node)
	}
	out := []string{"#!ipxe"}
	for _, s := range a.Messages {
		out = append(out, echo(s))
	}
	out = append(out,
		"kernel "+base+img.Kernel.path()+" "+cmdline+" || goto failed",
		"initrd "+base+initrd.path()+" || goto failed",
		"boot || goto failed",
		":failed", echo("this machine could not fetch its image. It will retry"))
	return lines(out...) + retryScript(base, m), nil
}

// path returns the content-addressed URL path of the blob.
func (b *Blob) path() string { return "/sha256/" + b.Digest + "/" + b.Name }

// echo returns an iPXE command that prints text. Characters that iPXE's shell might interpret are replaced by
// spaces.
func echo(text string) string {
	return "echo Runink: " + strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', strings.ContainsRune(" .,:_/()+=@`-", r):
			return r
		}
		return ' '
	}, text)
}

func lines(l ...string) string { return strings.Join(l, "\n") + "\n" }

// platformOf returns iPXE's name for a firmware type. firmwareFrom is its inverse.
func platformOf(f Firmware) string {
	if f == UEFI {
		return "efi"
	}
	return "pcbios"
}

func firmwareFrom(platform string) (Firmware, bool) {
	switch platform {
	case "efi":
		return UEFI, true
	case "pcbios":
		return BIOS, true
	}
	return "", false
}
