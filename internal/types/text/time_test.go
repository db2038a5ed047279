package text

import (
	"testing"
	"time"
)

// A leap second is read as the following second. A seconds value of 60 is invalid anywhere else.
func TestLeapSeconds(t *testing.T) {
	for in, want := range map[string]string{
		"2016-12-31T23:59:60Z":          "2017-01-01T00:00:00Z",
		"2016-12-31T23:59:60.5Z":        "2017-01-01T00:00:00.5Z",
		"2015-07-01t01:59:60+02:00":     "2015-07-01T00:00:00Z",
		"2016-12-31T23:59:60+01:00":     "",
		"2024-05-01T08:15:60Z":          "",
		"2016-12-31T23:59:61Z":          "",
		"2024-05-01t08:15:00z":          "2024-05-01T08:15:00Z",
		"2024-05-01 08:15:00.123456789": "2024-05-01T08:15:00.123456789Z",
	} {
		got, err := Time([]byte(in), "")
		if want == "" {
			if err == nil {
				t.Errorf("Time(%s) = %s, want an error", in, got)
			}
			continue
		}
		if err != nil || got.Format(time.RFC3339Nano) != want {
			t.Errorf("Time(%s) = %s, %v; want %s", in, got.Format(time.RFC3339Nano), err, want)
		}
	}
}
