package nodeclock

import (
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// Machine is this machine's system clock. Changing it requires CAP_SYS_TIME.
type Machine struct{}

// hardwareClock is the real-time clock, which keeps running while the machine is off.
const hardwareClock = "/dev/rtc0"

// hardwareTolerance is how far the hardware clock may deviate before it is set. The hardware clock counts only whole
// seconds.
const hardwareTolerance = 2 * time.Second

// Now returns the wall-clock time.
func (Machine) Now() time.Time { return time.Now() }

// Boot returns the time since boot. This clock cannot be set, and it keeps counting while the machine is suspended.
func (Machine) Boot() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("CLOCK_BOOTTIME: " + err.Error()) // available since Linux 2.6.39
	}
	return time.Duration(ts.Nano())
}

// Step sets the clock.
func (Machine) Step(t time.Time) error {
	ts := unix.NsecToTimespec(t.UnixNano())
	return errs.Classify(errs.Internal, "set the clock", unix.ClockSettime(unix.CLOCK_REALTIME, &ts))
}

// Slew gradually adjusts the clock by offset, at half a millisecond per second, so the clock never runs backwards.
// It replaces any adjustment that is still in progress.
func (Machine) Slew(offset time.Duration) error {
	if _, err := unix.Adjtimex(&unix.Timex{Modes: unix.ADJ_OFFSET_SINGLESHOT, Offset: offset.Microseconds()}); err != nil {
		return errs.E(errs.Internal, "slew the clock", "%w", err)
	}
	return nil
}

// SyncHardwareClock sets the hardware clock to the current time in UTC, if the two differ. It does nothing on a machine without a
// hardware clock.
func (Machine) SyncHardwareClock() error {
	const op = "set the hardware clock"
	f, err := os.OpenFile(hardwareClock, os.O_RDWR, 0)
	if errs.IsAny(err, fs.ErrNotExist, unix.ENXIO, unix.ENODEV) {
		return nil
	}
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	defer f.Close()
	// With a flat battery, the hardware clock may have no valid date. Set it in that case too.
	now := time.Now().UTC()
	if r, err := unix.IoctlGetRTCTime(int(f.Fd())); err == nil && now.Sub(fromRTCTime(r)).Abs() < hardwareTolerance {
		return nil
	}
	return errs.Classify(errs.Internal, op, unix.IoctlSetRTCTime(int(f.Fd()), toRTCTime(now)))
}

// fromRTCTime and toRTCTime convert struct rtc_time (rtc(4)), whose fields match struct tm.
func fromRTCTime(r *unix.RTCTime) time.Time {
	return time.Date(int(r.Year)+1900, time.Month(r.Mon+1), int(r.Mday), int(r.Hour), int(r.Min), int(r.Sec), 0, time.UTC)
}

func toRTCTime(t time.Time) *unix.RTCTime {
	return &unix.RTCTime{
		Sec: int32(t.Second()), Min: int32(t.Minute()), Hour: int32(t.Hour()),
		Mday: int32(t.Day()), Mon: int32(t.Month()) - 1, Year: int32(t.Year()) - 1900,
		Wday: int32(t.Weekday()), Yday: int32(t.YearDay()) - 1,
	}
}
