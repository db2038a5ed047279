package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/configedit"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// unlimitedReservation is the duration in seconds that Slurm gives to an unlimited reservation.
const unlimitedReservation = 365 * 24 * 60 * 60

func (c *Command) putReservation(ctx context.Context, name string, args []string, isNew bool) error {
	var r *v1.Reservation
	_, err := configedit.Edit(ctx, c.api, []string{"site.reservations", "site.accounts"}, func(config *v1.Configuration) error {
		s := config.Site
		r = named(s.Reservations, name)
		switch {
		case isNew && r != nil:
			return errs.E(errs.Exists, "", "Duplicate reservation name: %s", name).WithHint("change it with scontrol update")
		case isNew:
			r = &v1.Reservation{Name: name}
			s.Reservations = append(s.Reservations, r)
		case r == nil:
			return reservationNotFound(name)
		}
		if err := c.setReservation(ctx, s, r, args); err != nil {
			return err
		}
		for n := 1; r.Name == ""; n++ {
			if free := fmt.Sprint(slices.Concat(r.Herds, r.Users, []string{"root"})[0], "_", n); named(s.Reservations, free) == nil {
				r.Name = free
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if isNew {
		c.printf("Reservation created: %s\n", r.Name)
	} else {
		c.printf("Reservation updated.\n")
	}
	return nil
}

func reservationNotFound(name string) error {
	return errs.E(errs.NotFound, "", "Requested reservation is invalid: %.80q", name).WithHint("list the reservations with scontrol show reservation")
}

func (c *Command) setReservation(ctx context.Context, s *v1.Site, r *v1.Reservation, args []string) error {
	var end, duration int64
	oldDuration := r.End - r.Start
	parseTime := func(value string) (int64, error) {
		t, err := cmdline.ParseTime(value, c.Now, true)
		return t.Unix(), err
	}
	err := setters{
		"StartTime": parsed(&r.Start, parseTime),
		"EndTime":   parsed(&end, parseTime),
		"Duration": func(a assignment) error {
			err := parsed(&duration, cmdline.ParseLimit)(a)
			duration = cmp.Or(duration, unlimitedReservation)
			return err
		},
		"Nodes": func(a assignment) error {
			nodes, err := c.lookupNodes(ctx, a.value)
			r.Nodes = nodeNames(nodes)
			return err
		},
		"Users+":    list(&r.Users, unchanged),
		"Accounts+": list(&r.Herds, herdNamer(s)),
		"Flags+":    func(a assignment) error { return setReservationFlags(r, a) },
	}.apply(args)
	if err != nil {
		return err
	}
	r.End = cmp.Or(end, r.Start+cmp.Or(duration, oldDuration))
	if slices.Contains(r.Users, "root") { // Root runs no jobs, so it only stands for nobody else.
		r.Users = without(r.Users, "root")
		if len(r.Users)+len(r.Herds) == 0 && !r.Maintenance {
			return cmdline.Invalid("root cannot run jobs").WithHint("add Flags=MAINT to keep all jobs off the nodes")
		}
	}
	switch {
	case r.Start == 0:
		return cmdline.Invalid("A start time must be given.  No reservation created.")
	case r.End == r.Start && end == 0:
		return cmdline.Invalid("An end time or duration must be given.  No reservation created.")
	case duration != 0 && r.End != r.Start+duration:
		return cmdline.Invalid("StartTime + Duration does not equal EndTime.  No reservation created.")
	case r.End <= max(r.Start, c.Now.Unix()):
		return cmdline.Invalid("Invalid time specified: the end must be after the start, and in the future")
	case len(r.Nodes) == 0:
		return cmdline.Invalid("Nodes must be specified.  No reservation created.")
	}
	return nil
}

func setReservationFlags(r *v1.Reservation, a assignment) error {
	for _, flag := range notation.SplitList(strings.ToUpper(a.value)) {
		switch flag {
		case "MAINT":
			r.Maintenance = a.operator != "-"
		case "IGNORE_JOBS": // Running jobs never prevent a reservation.
		default:
			return errors.New("the supported flags are MAINT and IGNORE_JOBS")
		}
	}
	return nil
}

func (c *Command) deleteReservation(ctx context.Context, name string, args []string) error {
	if len(args) > 0 {
		return cmdline.Invalid("too many arguments for keyword:delete")
	}
	_, err := v1.NewSiteServiceClient(c.api).Delete(ctx, &v1.DeleteFromSiteRequest{Kind: "reservation", Name: name})
	if errors.Is(err, errs.NotFound) {
		return reservationNotFound(name)
	}
	return err
}
