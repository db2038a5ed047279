package logicaltype

import (
	"testing"

	"github.com/runink/runink/internal/plan"
)

func TestOf(t *testing.T) {
	for want, f := range map[string]plan.Field{
		"":                                    {Type: "int64"},
		"date":                                {Type: "time", Layout: "02.01.2006"},
		"timestamptz":                         {Type: "time"},
		"time of day":                         {Type: "duration", Stored: "us clock"},
		"binary":                              {Type: "string", Stored: plan.FixedBytes(4)},
		"decimal(9,2)":                        plan.DecimalField(9, 2),
		"list(struct(id uuid, at timestamp))": {Type: "json", Stored: "list(struct(id string[uuid]; at time[ns local]))"},
	} {
		if got := Of(&f); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
