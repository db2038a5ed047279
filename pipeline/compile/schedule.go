package compile

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/internal/calendar"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// parseSchedule parses the @schedule annotation.
func (s *scenario) parseSchedule(a *lang.Annotation) {
	out := &plan.Schedule{Missed: plan.MissedRun, Overlap: plan.OverlapWait, On: s.parseTriggerTables(a)}
	s.schedule, s.scheduleAt = out, a
	if a.Positional(0) == nil {
		s.rejectKeysOfTimes(a)
		return
	}
	times := a.Positional(0).Value
	out.Times = times.Text
	var zone lang.Value
	if z := a.Arg("zone"); z != nil {
		zone, out.Zone = z.Value, z.Value.Text
	}
	for _, k := range []struct {
		key   string
		value *string
		words []string
	}{
		{"missed", &out.Missed, []string{plan.MissedRun, plan.MissedSkip}},
		{"overlap", &out.Overlap, []string{plan.OverlapWait, plan.OverlapSkip, plan.OverlapAllow}},
	} {
		arg := a.Arg(k.key)
		if arg == nil {
			continue
		}
		*k.value = arg.Value.Text
		if !slices.Contains(k.words, *k.value) {
			s.Diags.AddAt(lang.CodeValue, arg.Value, "unknown value %q for %s=", *k.value, k.key).
				WithHint("%s", cmp.Or(lang.DidYouMean(*k.value, k.words), "write "+strings.Join(k.words, " or ")))
		}
	}
	if _, err := calendar.New(out.Times, out.Zone); err != nil {
		e, ok := errors.AsType[*calendar.Error](err)
		if !ok {
			e = &calendar.Error{Length: len(out.Times), Message: err.Error()}
		}
		v := times
		if e.Zone {
			v = zone
		}
		s.Diags.Add(lang.CodeValue, v.At(e.Offset), max(e.Length, 1), "%s", e.Message).WithHint("%s", e.Hint)
	}
}

// parseTriggerTables parses the argument on= of @schedule.
func (s *scenario) parseTriggerTables(a *lang.Annotation) (names []string) {
	on := a.Arg("on")
	if on == nil {
		return nil
	}
	if len(on.Value.Elems()) == 0 {
		s.badValue(on.Value, "on= requires at least one table").WithHint("write on=[orders], or remove it")
	}
	for _, v := range on.Value.Elems() {
		name, err := plan.ParseTableName(strings.TrimPrefix(v.Text, plan.TableScheme))
		if err != nil {
			s.badValue(v, "%v", err).WithHint(plan.TableNameHint)
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (s *scenario) rejectKeysOfTimes(a *lang.Annotation) {
	for _, key := range []string{"zone", "missed", "overlap"} {
		if arg := a.Arg(key); arg != nil && a.Arg("on") != nil {
			s.Diags.Add(lang.CodeKey, arg.KeyPos, len(key), "%s= applies only to scheduled times", key).WithHint(`remove it, or add times such as "0 6 * * *"`)
		}
	}
}

// checkScheduledParam checks that the parameter named plan.Scheduled, which the scheduler sets, has type time.
func (s *scenario) checkScheduledParam() {
	p := s.Params.Find(plan.Scheduled)
	if s.schedule == nil || p == nil || p.Type == "time" {
		return
	}
	s.Diags.Add(lang.CodeParam, p.Pos, len("@param"), "parameter %q receives the scheduled time of the run, but has type %s", p.Name, p.Type).
		WithHint("add type=time, or rename the parameter")
}
