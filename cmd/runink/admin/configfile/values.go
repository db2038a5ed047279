package configfile

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/units"
)

// unit is what a number measures. It decides how the number is written.
type unit int

const (
	count unit = iota
	seconds
	size
	instant // in Unix seconds
)

const (
	durationMessage = "google.protobuf.Duration"
	day             = 24 * 60 * 60
)

// unitOf derives a field's unit from the API's naming conventions.
func unitOf(f protoreflect.FieldDescriptor) unit {
	name := string(f.Name())
	switch {
	case f.Kind() != protoreflect.Int64Kind:
		return count
	case strings.HasSuffix(name, "_seconds"):
		return seconds
	case strings.Contains(name, "memory") || strings.HasSuffix(name, "_bytes") || name == "disk" || name == "stored_quota":
		return size
	case name == "start" || name == "end":
		return instant
	}
	return count
}

// isRecord reports whether a field's values are written as mappings.
func isRecord(f protoreflect.FieldDescriptor) bool {
	return f.Message() != nil && f.Message().FullName() != durationMessage
}

// isHostList reports whether a list may be written as a host list, such as n[1-4].
func isHostList(f protoreflect.FieldDescriptor) bool {
	return f.IsList() && (f.Name() == "nodes" || strings.HasSuffix(string(f.Name()), "_hosts"))
}

func formatHosts(f protoreflect.FieldDescriptor, list protoreflect.List) (text string, ok bool) {
	if !isHostList(f) {
		return "", false
	}
	var hosts []string
	for i := range list.Len() {
		hosts = append(hosts, list.Get(i).String())
	}
	text = notation.CompressHosts(hosts)
	expanded, err := notation.ExpandHosts(text)
	return text, err == nil && slices.Equal(expanded, hosts)
}

// formatScalar formats a value that is neither a string nor a record.
func formatScalar(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	if f.Message() != nil {
		d := v.Message().Interface().(*durationpb.Duration)
		if d.Nanos != 0 {
			return d.AsDuration().String()
		}
		return formatSeconds(d.Seconds, true)
	}
	switch unitOf(f) {
	case seconds:
		isCPUTime := strings.HasSuffix(string(f.Name()), "pu_seconds") // Budgets are known in hours.
		return formatSeconds(v.Int(), !isCPUTime)
	case size:
		return formatSize(v.Int())
	case instant:
		return time.Unix(v.Int(), 0).UTC().Format(time.RFC3339)
	}
	return v.String()
}

func formatSeconds(n int64, inDays bool) string {
	switch {
	case n <= 0:
		return fmt.Sprint(n)
	case n%day == 0 && inDays:
		return fmt.Sprint(n/day, "d")
	case n%3600 == 0:
		return fmt.Sprint(n/3600, "h")
	case n%60 == 0:
		return fmt.Sprint(n/60, "m")
	}
	return fmt.Sprint(n)
}

func formatSize(n int64) string {
	if n <= 0 {
		return fmt.Sprint(n)
	}
	text := units.Size(n)
	if exact, err := units.ParseWholeSize(text); err == nil && exact == n && n >= 1<<10 {
		return text
	}
	if n%(1<<20) == 0 && n < 1<<60 {
		return fmt.Sprint(n>>20, "Mi")
	}
	return fmt.Sprint(n, "B")
}

// parseSize requires a unit, because a bare number means bytes in the API and MiB in Slurm.
func parseSize(text string) (int64, error) {
	digits, inBytes := strings.CutSuffix(text, "B")
	if n, err := parseInteger(digits, math.MinInt64, math.MaxInt64); err == nil && (inBytes || n <= 0) {
		return n, nil
	}
	n, err := units.ParseSize(text)
	if err != nil || strings.Trim(text, "+0123456789.") == "" {
		return 0, errors.New("a size with a unit, such as 512Mi, 64Gi or 1000B")
	}
	return n, nil
}

// parseScalar parses a value that is not a record. Its error says what was expected.
func parseScalar(f protoreflect.FieldDescriptor, text string) (protoreflect.Value, error) {
	switch f.Kind() {
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(text), nil
	case protoreflect.BoolKind:
		b, err := parseBool(text)
		return protoreflect.ValueOfBool(b), err
	case protoreflect.MessageKind:
		d, err := parseDuration(text)
		return protoreflect.ValueOfMessage(d.ProtoReflect()), err
	case protoreflect.Int64Kind:
		n, err := parseAmount(unitOf(f), text)
		return protoreflect.ValueOfInt64(n), err
	case protoreflect.Int32Kind:
		n, err := parseInteger(text, math.MinInt32, math.MaxInt32)
		return protoreflect.ValueOfInt32(int32(n)), err
	case protoreflect.Uint32Kind:
		n, err := parseInteger(text, 0, math.MaxUint32)
		return protoreflect.ValueOfUint32(uint32(n)), err
	}
	return protoreflect.Value{}, fmt.Errorf("a type other than %s, which files do not support", f.Kind())
}

func parseBool(text string) (bool, error) {
	switch strings.ToLower(text) {
	case "true", "yes", "on":
		return true, nil
	case "false", "no", "off":
		return false, nil
	}
	return false, errors.New("true or false")
}

func parseInteger(text string, low, high int64) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	switch {
	case errors.Is(err, strconv.ErrSyntax):
		return 0, errors.New("a whole number")
	case err != nil || n < low || n > high:
		return 0, fmt.Errorf("a number from %d to %d", low, high)
	}
	return n, nil
}

func parseAmount(u unit, text string) (int64, error) {
	if u == size {
		return parseSize(text)
	}
	n, err := parseInteger(text, math.MinInt64, math.MaxInt64)
	if err == nil {
		return n, nil
	}
	switch u {
	case seconds:
		d, err := parseDuration(text)
		if err != nil || d.Nanos != 0 {
			return 0, errors.New("whole seconds, or a duration such as 90m, 12h or 7d")
		}
		return d.Seconds, nil
	case instant:
		return parseInstant(text)
	}
	return n, err
}

// parseInstant requires a zone, because a file is applied from several machines.
func parseInstant(text string) (int64, error) {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04Z07:00"} {
		if t, err := time.Parse(layout, strings.Replace(text, " ", "T", 1)); err == nil {
			return t.Unix(), nil
		}
	}
	return 0, errors.New("a time with a zone, such as 2030-01-15T08:00:00+01:00")
}

// parseDuration parses seconds, a whole number of days, hours or minutes, or a duration in Go's notation.
func parseDuration(text string) (*durationpb.Duration, error) {
	for suffix, factor := range map[string]int64{"": 1, "m": 60, "h": 3600, "d": day} {
		digits, hasSuffix := strings.CutSuffix(text, suffix)
		if n, err := parseInteger(digits, 0, math.MaxInt64/factor); hasSuffix && err == nil {
			return &durationpb.Duration{Seconds: n * factor}, nil
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return nil, errors.New("a duration such as 90m, 12h or 7d")
	}
	return durationpb.New(d), nil
}
