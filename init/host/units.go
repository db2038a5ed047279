package host

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
)

// The unit directory and the unit names.
const (
	UnitDir      = "/etc/systemd/system"
	SliceUnit    = "runink.slice"
	KeeperUnit   = "runink-keeper.service"
	AgentUnit    = "runink-agent.service"
	WatchdogUnit = "runink-watchdog.service"
	// ServerUnit exists only on a control node.
	ServerUnit = "runink-server.service"
	// TrialUnit exists only while an upgrade is in progress.
	TrialUnit = "runink-upgrade.service"
)

// KeeperGroup is the cgroup that systemd creates for the keeper and delegates to it.
const KeeperGroup = nodecfg.CgroupRoot + "/" + SliceUnit + "/" + KeeperUnit

// UnitOptions holds the host-specific settings of the units.
type UnitOptions struct {
	Binary     string   // absolute path of runink
	Engine     string   // absolute path of runink-engine; runink-engine-net must be in the same directory
	Advertise  []string // addresses at which other machines reach this one; if empty, those of its interfaces
	Unenforced bool     // run even if the host cannot enforce all limits
	SubmitOnly bool     // the host runs only the agent, which serves the Slurm commands
	Control    bool     // the host runs a replica of the control plane
	TimeScale  retry.Scale
}

// Unit is one file in UnitDir.
type Unit struct{ Name, Text string }

// Units returns the unit files in start order.
func Units(o UnitOptions) []Unit {
	scaled := func(d time.Duration) string {
		return strconv.FormatFloat(d.Seconds()*float64(max(o.TimeScale, 1)), 'f', -1, 64)
	}
	unenforced := ""
	if o.Unenforced {
		unenforced = " --unenforced"
	}
	advertise := ""
	if len(o.Advertise) > 0 {
		advertise = " --advertise " + quote(strings.Join(o.Advertise, ","))
	}
	bin := quote(o.Binary)
	agentUnit := func(dependencies, flags string) Unit {
		return Unit{AgentUnit, fmt.Sprintf(`# Written by "runink join"; "runink leave" removes it.
[Unit]
Description=Runink agent: this node's session with the control plane
Wants=network-online.target%[1]s
After=network-online.target%[1]s
StartLimitIntervalSec=0

[Service]
ExecStart=%[2]s agent --host --config %[3]s --engine %[4]s%[5]s%[6]s
Slice=%[7]s
# Restarting the agent does not affect slices, because they are children of the keeper.
Restart=always
RestartSec=1
TimeoutStopSec=%[8]s
MemoryMin=192M

[Install]
WantedBy=multi-user.target
`, dependencies, bin, nodecfg.HostConfig, quote(o.Engine), advertise, flags, SliceUnit, scaled(20*time.Second))}
	}
	units := []Unit{
		{SliceUnit, `# Written by "runink join"; "runink leave" removes it.
[Unit]
Description=Runink node
Before=slices.target

[Slice]
# Reserve memory for the node's own processes, as PID 1 does on an appliance. Pipeline slices cannot take it.
MemoryMin=256M
# Secrets held by the agent must never be written to swap.
MemorySwapMax=0
`},
		{WatchdogUnit, fmt.Sprintf(`# Written by "runink join"; "runink leave" removes it.
[Unit]
Description=Runink watchdog: reboots this machine if slices survive being killed
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=%s watchdog --config %s
Slice=%s
Restart=always
RestartSec=250ms
# systemd restarts the watchdog itself if it stops polling.
WatchdogSec=%s
TimeoutStartSec=%s
MemoryMin=32M
OOMScoreAdjust=-1000
Nice=-10

[Install]
WantedBy=multi-user.target
`, bin, nodecfg.HostConfig, SliceUnit, scaled(10*time.Second), scaled(90*time.Second))},
		{KeeperUnit, fmt.Sprintf(`# Written by "runink join"; "runink leave" removes it.
[Unit]
Description=Runink keeper: starts, supervises and kills this node's slices
Wants=%[1]s
After=%[1]s
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=%[2]s keeper --delegated --config %[3]s%[4]s
Slice=%[5]s
# Slices run in this unit's cgroup, under "herds". Stopping or restarting this unit
# kills them, and the control plane is notified.
Delegate=cpu cpuset memory pids
Restart=always
RestartSec=1
# The keeper stops its slices gracefully. systemd kills any that remain.
KillMode=mixed
TimeoutStartSec=%[6]s
TimeoutStopSec=%[7]s
WatchdogSec=%[8]s
TasksMax=infinity
# MPI job scripts run "ulimit -l unlimited". Locked memory counts towards a job's memory limit.
LimitMEMLOCK=infinity

[Install]
WantedBy=multi-user.target
`, WatchdogUnit, bin, nodecfg.HostConfig, unenforced, SliceUnit, scaled(90*time.Second), scaled(15*time.Second), scaled(30*time.Second))},
		agentUnit(" "+KeeperUnit, unenforced),
	}
	if o.SubmitOnly {
		return []Unit{units[0], agentUnit("", " --submit-only")}
	}
	if !o.Control {
		return units
	}
	return append(units, Unit{ServerUnit, fmt.Sprintf(`# Written by "runink join"; "runink leave" removes it.
[Unit]
Description=Runink server: this node's replica of the control plane
Wants=network-online.target
After=network-online.target
# This makes the server stop after the agent, which reports to it.
Before=%s
StartLimitIntervalSec=0

[Service]
ExecStart=%s server --host --config %s --engine %s%s
Slice=%s
Restart=always
RestartSec=1
TimeoutStopSec=%s
OOMScoreAdjust=-900

[Install]
WantedBy=multi-user.target
`, AgentUnit, bin, nodecfg.HostConfig, quote(o.Engine), advertise, SliceUnit, scaled(30*time.Second))})
}

// trialUnit returns the unit that decides whether the node keeps its new binaries. The unit runs the old binary,
// which is known to work, and is started at every boot until the decision is made.
func trialUnit(binary string) Unit {
	return Unit{TrialUnit, fmt.Sprintf(`# Written by an upgrade of this node, and removed when the upgrade finishes.
[Unit]
Description=Runink upgrade: restores the old binaries if the node does not become ready with the new ones
StartLimitIntervalSec=0

[Service]
ExecStart=%s trial --config %s
Restart=on-failure
RestartSec=1

[Install]
WantedBy=multi-user.target
`, quote(binary), nodecfg.HostConfig)}
}

// quote escapes one argument of ExecStart. See "Command lines" in systemd.service(5) and the specifiers in
// systemd.unit(5).
func quote(s string) string {
	s = strings.NewReplacer("%", "%%", "$", "$$").Replace(s)
	if !strings.ContainsAny(s, " \t\"'\\;") {
		return s
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
}
