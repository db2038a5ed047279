package admin

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// isUnlimited reports whether a value removes a limit.
func isUnlimited(value string) bool {
	return value == "-1" || strings.EqualFold(value, "unlimited") || strings.EqualFold(value, "infinite") || strings.EqualFold(value, "none")
}

// parsed returns a setter that stores the result of parse. A value that removes a limit is stored as zero.
func parsed[T any](field *T, parse func(string) (T, error)) func(assignment) error {
	return func(a assignment) (err error) {
		var value T
		if !isUnlimited(a.value) {
			value, err = parse(a.value)
		}
		*field = value
		return err
	}
}

func parseNumber[T int32 | int64](value string) (T, error) {
	n, err := strconv.ParseUint(value, 10, 32)
	if err != nil || int64(T(n)) != int64(n) {
		return 0, errors.New("expected a number")
	}
	return T(n), nil
}

// parseMaximum rejects 0, which forbids everything in Slurm but means no limit in Runink.
func parseMaximum[T int32 | int64](value string) (T, error) {
	n, err := parseNumber[T](value)
	if err == nil && n == 0 {
		return 0, cmdline.Unsupported("a limit of 0").WithHint("use -1 for no limit; to stop all jobs, remove the user's account or set the partition down")
	}
	return n, err
}

func parseYesNo(value string) (bool, error) {
	if !abbreviates(value, "yes", "no") {
		return false, errors.New("expected YES or NO")
	}
	return abbreviates(value, "yes"), nil
}

func parsePreemptMode(value string) (string, error) {
	switch mode := strings.ToLower(value); mode {
	case "off", "cluster":
		return "", nil
	case "requeue", "cancel":
		return mode, nil
	}
	return "", errors.New("expected OFF, REQUEUE or CANCEL")
}

func text(field *string) func(assignment) error {
	return func(a assignment) error {
		*field = a.value
		return nil
	}
}

// list returns a setter that replaces, extends or shortens a list. ALL stands for the empty list.
func list(field *[]string, convert func(string) string) func(assignment) error {
	return func(a assignment) error {
		items := notation.SplitList(a.value)
		if strings.EqualFold(a.value, "all") {
			items = nil
		}
		if a.operator == "" {
			*field = nil
		}
		for _, item := range items {
			if item = convert(item); a.operator == "-" {
				*field = without(*field, item)
			} else if !slices.Contains(*field, item) {
				*field = append(*field, item)
			}
		}
		return nil
	}
}

// allowList is like list, for a list that allows everything if it is empty.
func allowList(field *[]string, convert func(string) string) func(assignment) error {
	return func(a assignment) error {
		wasEmpty := len(*field) == 0
		err := list(field, convert)(a)
		if a.operator != "" && (wasEmpty || len(*field) == 0) {
			return errors.New("the list would change between ALL and single names; give the whole list instead")
		}
		return err
	}
}

func unchanged(name string) string { return name }

func without(items []string, item string) []string {
	return slices.DeleteFunc(items, func(other string) bool { return other == item })
}

func moveToFront(items []string, item string) []string {
	return append([]string{item}, without(items, item)...)
}

// ensure returns a nested message, and creates it if necessary.
func ensure[T any](field **T) *T {
	if *field == nil {
		*field = new(T)
	}
	return *field
}

// tres returns a setter for a list such as cpu=64,mem=1T,gres/gpu=4. As in Slurm, other resources keep their limits.
func tres(field **v1.Resources) func(assignment) error {
	return func(a assignment) error {
		r := ensure(field)
		for _, item := range notation.SplitList(strings.ToLower(a.value)) {
			name, value, _ := strings.Cut(item, "=")
			if err := setResource(r, name, assignment{value: value}); err != nil {
				return err
			}
		}
		return nil
	}
}

func setResource(r *v1.Resources, name string, a assignment) error {
	if name == "mem" {
		return parsed(&r.Memory, cmdline.ParseMemory)(a)
	}
	var n int64
	if err := parsed(&n, parseMaximum[int64])(a); err != nil {
		return err
	}
	named := strings.NewReplacer("gres/", "", "license/", "licence/", ":", "/").Replace(name)
	switch {
	case name == "cpu":
		r.MilliCpu = 1000 * n
	case named == name:
		return cmdline.Unsupported("a limit on " + name).WithHint("use cpu, mem, gres/NAME or license/NAME")
	case n == 0:
		delete(r.Named, named)
	case r.Named == nil:
		r.Named = map[string]int64{named: n}
	default:
		r.Named[named] = n
	}
	return nil
}

// tresMinutes returns a setter for a budget, such as cpu=60000,gres/gpu=6000.
func tresMinutes(s *v1.Site, name string) func(assignment) error {
	return func(a assignment) error {
		b := named(s.Budgets, name)
		if b == nil {
			b = &v1.Budget{Name: name}
			s.Budgets = append(s.Budgets, b)
		}
		for _, item := range notation.SplitList(strings.ToLower(a.value)) {
			resource, value, _ := strings.Cut(item, "=")
			limit := map[string]**int64{"cpu": &b.CpuSeconds, "gres/gpu": &b.GpuSeconds}[resource]
			if limit == nil {
				return cmdline.Unsupported("a budget of " + resource).WithHint("use cpu or gres/gpu")
			}
			if err := parsed(limit, parseMinutes)(assignment{value: value}); err != nil {
				return err
			}
		}
		if b.CpuSeconds == nil && b.GpuSeconds == nil {
			s.Budgets = withoutNamed(s.Budgets, name)
		}
		return nil
	}
}

func parseMinutes(value string) (*int64, error) {
	minutes, err := strconv.ParseInt(value, 10, 64)
	if err != nil || minutes < 0 || minutes > math.MaxInt64/60 {
		return nil, errors.New("expected a number of minutes")
	}
	return new(60 * minutes), nil
}

type record interface{ GetName() string }

// named returns the record with the given name, or nil.
func named[R record](records []R, name string) (found R) {
	if at := slices.IndexFunc(records, func(r R) bool { return r.GetName() == name }); at >= 0 {
		return records[at]
	}
	return found
}

func withoutNamed[R record](records []R, name string) []R {
	return slices.DeleteFunc(records, func(r R) bool { return r.GetName() == name })
}
