package restd

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// converter translates the value of a field or parameter into options, such as --ntasks=2.
type converter func(value any) ([]string, error)

// convert translates all values. In errors, prefix precedes each name.
func convert(values object, prefix string, converters map[string]converter) (fields []cmdline.Field, err error) {
	var unsupported []string
	for name, value := range mapsx.Sorted(values) {
		if converters[name] == nil {
			unsupported = append(unsupported, prefix+name)
			continue
		}
		options, err := converters[name](value)
		if err != nil {
			return nil, cmdline.Invalid("%s%s: %w", prefix, name, err)
		}
		for _, o := range options {
			fields = append(fields, cmdline.Field{Name: prefix + name, Option: o})
		}
	}
	if len(unsupported) > 0 {
		return nil, cmdline.Unsupported(fmt.Sprintf("%.1000s", strings.Join(unsupported, ", "))).WithHint("docs/jobs/slurmrestd.md lists the supported fields and parameters")
	}
	return fields, nil
}

// isUnset reports whether a field has no value. Generated clients send such fields.
func isUnset(_ string, value any) bool {
	switch v := value.(type) {
	case []any:
		return len(v) == 0
	case object:
		return len(v) == 0 || v["set"] == any(false) && !member[bool](v, "infinite")
	}
	return value == nil || value == ""
}

// scalar returns a single value as text. Like Slurm, it accepts a number as a JSON number, a string, or an object
// with the members set, infinite and number.
func scalar(value any) (string, error) {
	switch v := value.(type) {
	case string:
		if strings.Contains(v, "\x00") {
			return "", errors.New("the value contains a NUL character")
		}
		return v, nil
	case json.Number, bool:
		return fmt.Sprint(v), nil
	case object:
		if member[bool](v, "infinite") {
			return "infinite", nil
		} else if n, ok := v["number"].(json.Number); ok {
			return n.String(), nil
		}
	}
	return "", errors.New("expected a string or a number")
}

// scalars returns the items of a list as text. A single value is a list of one item.
func scalars(value any) (items []string, err error) {
	list, isList := value.([]any)
	if !isList && value != nil {
		list = []any{value}
	}
	for _, item := range list {
		text, err := scalar(item)
		if err != nil {
			return nil, err
		}
		items = append(items, text)
	}
	return items, nil
}

func option(name string) converter {
	return func(value any) ([]string, error) {
		text, err := scalar(value)
		return []string{"--" + name + "=" + text}, err
	}
}

func joined(name, separator string) converter {
	return func(value any) ([]string, error) {
		items, err := scalars(value)
		return []string{"--" + name + "=" + strings.Join(items, separator)}, err
	}
}

// timestamp converts Unix seconds, or a time in the syntax of the option.
func timestamp(name string) converter {
	return func(value any) ([]string, error) {
		text, err := scalar(value)
		if seconds, parseErr := strconv.ParseInt(text, 10, 64); parseErr == nil {
			text = time.Unix(seconds, 0).UTC().Format(cmdline.TimeLayout)
		}
		return []string{"--" + name + "=" + text}, err
	}
}

// eachItem converts each item of a list or of a comma-separated string. An empty result is not an option.
func eachItem(convertItem func(string) (string, error)) converter {
	return func(value any) (options []string, err error) {
		items, err := scalars(value)
		if err != nil {
			return nil, err
		}
		for item := range strings.SplitSeq(strings.Join(items, ","), ",") {
			o, err := convertItem(item)
			if err != nil {
				return nil, err
			}
			if o != "" {
				options = append(options, o)
			}
		}
		return options, nil
	}
}

// choices converts flags and booleans. pairs lists each supported word, followed by its option.
func choices(pairs ...string) converter {
	return eachItem(func(item string) (string, error) {
		var words []string
		for pair := range slices.Chunk(pairs, 2) {
			if strings.EqualFold(pair[0], item) {
				return pair[1], nil
			}
			words = append(words, pair[0])
		}
		return "", cmdline.Unsupported(fmt.Sprintf("%.80q", item)).WithHint("use one of: %s", strings.Join(words, ", "))
	})
}

// tres converts trackable resources, such as cpu=2,gres/gpu:h100:1. options maps each supported resource to its
// option.
func tres(options map[string]string) converter {
	return eachItem(func(item string) (string, error) {
		text := strings.TrimPrefix(strings.TrimPrefix(item, "gres/"), "gres:")
		name, count, counted := strings.Cut(strings.Replace(text, "=", ":", 1), ":")
		if !counted {
			count = "1"
		}
		if options[name] == "" {
			return "", cmdline.Unsupported(fmt.Sprintf("the resource %.80q in this field", name)).WithHint("request it in tres_per_node")
		}
		return "--" + options[name] + "=" + count, nil
	})
}
