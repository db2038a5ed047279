package main

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// costsFile lets a fresh clone fit the long tests into its budget. It is checked in.
const costsFile = "tools/testall/costs.txt"

const costsHeader = "# Each long test's share of the elapsed time, on two CPUs. `bin/testall -write-costs` updates this file.\n"

// unknownCost is assumed for a test that has not been measured.
const unknownCost = 2 * time.Minute

// costs holds the cost of each long test, by name.
type costs map[string]time.Duration

func (c costs) of(l longTest) time.Duration {
	if cost, ok := c[l.name()]; ok {
		return cost
	}
	return unknownCost
}

func readCosts(file string) (costs, error) {
	c := costs{}
	err := readTable(file, func(columns []string) error {
		if len(columns) != 3 {
			return fmt.Errorf("found %d columns instead of 3", len(columns))
		}
		cost, err := time.ParseDuration(columns[2])
		if err != nil {
			return err
		}
		c[columns[0]+" "+columns[1]] = cost
		return nil
	})
	return c, err
}

// write stores the entries for tests, which drops the entries of deleted tests.
func (c costs) write(file string, tests []longTest) error {
	var text strings.Builder
	for _, l := range tests {
		if cost, ok := c[l.name()]; ok {
			fmt.Fprintln(&text, l.name(), cost)
		}
	}
	return os.WriteFile(file, []byte(costsHeader+text.String()), 0o644)
}
