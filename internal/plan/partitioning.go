package plan

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"
)

// Partitioning divides time into intervals. Each run of a partitioned pipeline processes one of them. It is compiled from
// @partitioned.
type Partitioning struct {
	By    string `json:"by"`             // one of PartitionUnits
	Since string `json:"since"`          // the name of the first partition
	Zone  string `json:"zone,omitempty"` // IANA time zone name; empty means UTC, as it must for hours
	// Lookback is the number of the latest partitions that each scheduled time runs, even if they have run before.
	Lookback int `json:"lookback,omitempty"`
}

// The values of Partitioning.By. A week starts on Monday.
const (
	ByHour  = "hour"
	ByDay   = "day"
	ByWeek  = "week"
	ByMonth = "month"
)

// PartitionUnits lists the values of Partitioning.By.
var PartitionUnits = []string{ByHour, ByDay, ByWeek, ByMonth}

// The parameters of a partitioned pipeline. A run sets the first, and the others follow from it. The local times show
// the clock of the zone as if that were UTC, which is how dates and timestamps without a zone compare.
const (
	ParamPartition  = "partition"
	ParamStart      = "start"
	ParamEnd        = "end"
	ParamLocalStart = "local_start"
	ParamLocalEnd   = "local_end"
)

// PartitionParams lists the parameters of a partitioned pipeline.
var PartitionParams = []string{ParamPartition, ParamStart, ParamEnd, ParamLocalStart, ParamLocalEnd}

// PartitionParamDeclarations declares PartitionParams.
func PartitionParamDeclarations() []Param {
	params := []Param{{Name: ParamPartition, Type: "string", Required: true}}
	for _, name := range PartitionParams[1:] {
		params = append(params, Param{Name: name, Type: "time", Required: true, IsLocal: name == ParamLocalStart || name == ParamLocalEnd})
	}
	return params
}

// ParamsOfSchedule lists the parameters that a schedule sets for each run.
func (p *Plan) ParamsOfSchedule() (names []string) {
	if p.HasScheduledParam() {
		names = append(names, Scheduled)
	}
	if p.Partitioned != nil {
		names = append(names, PartitionParams...)
	}
	return names
}

// TimeRange is a range of the values of a column. From and To are names of parameters or, for the source of a managed table,
// times in the format of RFC 3339.
type TimeRange struct {
	Column     string `json:"column"`
	From       string `json:"from"`
	To         string `json:"to"`
	IncludesTo bool   `json:"includes_to,omitempty"`
}

// PartitionRange returns the range of a column that lies in a run's partition.
func PartitionRange(column *Field) *TimeRange {
	if column.IsDateOnly() || column.IsZoneless() {
		return &TimeRange{Column: column.Name, From: ParamLocalStart, To: ParamLocalEnd}
	}
	return &TimeRange{Column: column.Name, From: ParamStart, To: ParamEnd}
}

// IsLocal reports whether a result of PartitionRange compares local times.
func (r *TimeRange) IsLocal() bool { return r.From == ParamLocalStart }

// IsConstant reports whether the bounds are times.
func (r *TimeRange) IsConstant() bool {
	_, _, err := r.Bounds(nil)
	return err == nil
}

// Bounds returns the first time in the range, and the first after it.
func (r *TimeRange) Bounds(params map[string]string) (from, to time.Time, err error) {
	from, fromErr := time.Parse(time.RFC3339, cmp.Or(params[r.From], r.From))
	to, toErr := time.Parse(time.RFC3339, cmp.Or(params[r.To], r.To))
	if r.IncludesTo {
		to = to.Add(time.Microsecond)
	}
	return from, to, errors.Join(fromErr, toErr)
}

// PartitionBounds returns the interval of a partitioned run.
func PartitionBounds(params map[string]string) (from, to time.Time, err error) {
	return (&TimeRange{From: ParamStart, To: ParamEnd}).Bounds(params)
}

// Period is the interval of one partition. Names sort in the order of time.
type Period struct {
	Name       string
	Start, End time.Time
	// LocalStart and LocalEnd are as in ParamLocalStart.
	LocalStart, LocalEnd time.Time
}

// Params returns the values of PartitionParams.
func (p Period) Params() map[string]string {
	text := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	return map[string]string{
		ParamPartition: p.Name, ParamStart: text(p.Start), ParamEnd: text(p.End), ParamLocalStart: text(p.LocalStart), ParamLocalEnd: text(p.LocalEnd),
	}
}

// Calendar computes the partitions of a Partitioning.
type Calendar struct {
	by    string
	zone  *time.Location
	First Period
}

var partitionLayouts = map[string]string{ByHour: "2006-01-02T15", ByDay: time.DateOnly, ByWeek: time.DateOnly, ByMonth: "2006-01"}

// NewCalendar returns a calendar without a first partition.
func NewCalendar(by, zone string) (*Calendar, error) {
	if !slices.Contains(PartitionUnits, by) {
		return nil, fmt.Errorf("unknown unit %.40q", by)
	}
	if by == ByHour && zone != "" {
		return nil, errors.New("hours are always in UTC, because a zone can repeat the name of an hour")
	}
	location, err := time.LoadLocation(zone)
	if err != nil || zone == "Local" {
		return nil, fmt.Errorf("unknown time zone %.80q", zone)
	}
	return &Calendar{by: by, zone: location}, nil
}

// Calendar returns the calendar, or an error if the partitioning is invalid.
func (p *Partitioning) Calendar() (*Calendar, error) {
	c, err := NewCalendar(p.By, p.Zone)
	if err != nil {
		return nil, err
	}
	c.First, err = c.Named(p.Since)
	return c, err
}

// String describes the intervals, but not where they begin. It returns "" for nil.
func (p *Partitioning) String() string {
	if p == nil {
		return ""
	}
	if p.Zone == "" {
		return "by " + p.By
	}
	return "by " + p.By + " in " + p.Zone
}

// Named returns the partition with a name, which must not be before the first.
func (c *Calendar) Named(name string) (Period, error) {
	p, err := c.Parse(name)
	if err == nil && name < c.First.Name {
		err = fmt.Errorf("%s is before the first partition, %s", name, c.First.Name)
	}
	return p, err
}

// Parse returns the partition with a name.
func (c *Calendar) Parse(name string) (Period, error) {
	local, err := time.Parse(partitionLayouts[c.by], name)
	if err != nil {
		return Period{}, fmt.Errorf("%.40q is not the name of a partition, such as %s", name, c.AtLocal(time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)).Name)
	}
	p := c.AtLocal(local)
	if p.Name != name {
		err = fmt.Errorf("%s is not the name of a partition; it lies in %s", name, p.Name)
	}
	return p, err
}

// Span returns the first and the last partition that overlap a local date, or else the partition with a name.
func (c *Calendar) Span(dateOrName string) (first, last Period, _ error) {
	day, err := time.Parse(time.DateOnly, dateOrName)
	if err == nil {
		return c.AtLocal(day), c.AtLocal(day.AddDate(0, 0, 1).Add(-time.Second)), nil
	}
	first, err = c.Parse(dateOrName)
	return first, first, err
}

// At returns the partition that contains a time. It may be before the first.
func (c *Calendar) At(t time.Time) Period {
	_, offset := t.In(c.zone).Zone()
	p := c.AtLocal(t.UTC().Add(time.Duration(offset) * time.Second))
	if !t.Before(p.End) { // The clocks were set back across midnight.
		return c.Next(p)
	}
	return p
}

// AtLocal is like At, for a local time.
func (c *Calendar) AtLocal(t time.Time) Period {
	year, month, day := t.UTC().Date()
	start := time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
	var end time.Time
	switch c.by {
	case ByHour:
		start = t.UTC().Truncate(time.Hour)
		end = start.Add(time.Hour)
	case ByDay:
		end = start.AddDate(0, 0, 1)
	case ByWeek:
		start = start.AddDate(0, 0, -int(start.Weekday()+6)%7)
		end = start.AddDate(0, 0, 7)
	default:
		start = start.AddDate(0, 0, 1-day)
		end = start.AddDate(0, 1, 0)
	}
	return Period{Name: start.Format(partitionLayouts[c.by]), Start: c.instant(start), End: c.instant(end), LocalStart: start, LocalEnd: end}
}

// instant returns the first moment at which the zone's clocks show a local time or a later one. time.Date does not
// promise that for a time that the clocks skip or repeat.
func (c *Calendar) instant(local time.Time) time.Time {
	const beyondAllOffsets = 24 * time.Hour
	for t := local.Add(-beyondAllOffsets).In(c.zone); ; {
		_, offset := t.Zone()
		_, change := t.ZoneBounds()
		switch found := local.Add(-time.Duration(offset) * time.Second); {
		case found.Before(t):
			return t.UTC()
		case change.IsZero() || found.Before(change) || !change.After(t):
			return found
		}
		t = change
	}
}

// Next returns the partition after p.
func (c *Calendar) Next(p Period) Period { return c.AtLocal(p.LocalEnd) }

// Previous returns the partition before p, which may be before the first.
func (c *Calendar) Previous(p Period) Period { return c.AtLocal(p.LocalStart.Add(-time.Second)) }

// Overlapping yields the partitions, from the first on, that contain a time in [from, to).
func (c *Calendar) Overlapping(from, to time.Time) iter.Seq[Period] {
	return func(yield func(Period) bool) {
		p := c.First
		if from.After(p.Start) {
			p = c.At(from)
		}
		for p.Start.Before(to) && yield(p) {
			p = c.Next(p)
		}
	}
}

// validatePartitioning checks the parameters and ranges, on which the control plane relies.
func (p *Plan) validatePartitioning() error {
	isTime := func(name string) bool {
		return slices.Contains(PartitionParams, name) && slices.ContainsFunc(p.Params, func(d Param) bool { return d.Name == name && d.Type == "time" })
	}
	for i := range p.Blocks {
		b := &p.Blocks[i]
		switch r := b.Range; {
		case r == nil, r.IsConstant() && b.Kind == KindSource && b.ManagedTable() != "" && p.Partitioned == nil:
		case p.Partitioned == nil || !isTime(r.From) || !isTime(r.To):
			return fmt.Errorf("block %q: a range must consist of the bounds of the pipeline's partition", b.Name)
		case b.Appends:
			return fmt.Errorf("block %q: a sink cannot both append and overwrite a range", b.Name)
		}
	}
	if p.Partitioned == nil {
		return nil
	}
	if p.Version < 5 || p.Stream != nil || p.Partitioned.Lookback < 0 || p.Partitioned.Lookback > MaxLookback {
		return errors.New("partitions require a batch plan of version 5, and a valid lookback")
	}
	_, err := p.Partitioned.Calendar()
	return err
}

// MaxLookback limits Partitioning.Lookback.
const MaxLookback = 1000
