// Package contracts says what the rows of the benchmark's sources must look like.
package contracts

import "time"

// Flight is one departure with one text.
type Flight struct {
	Time     float64 `contract:"required" doc:"local hour of the departure"`
	Delay    int64   `contract:"required" doc:"minutes"`
	Distance int64   `contract:"required" doc:"miles"`
	Origin   string  `contract:"required" doc:"IATA code"`
}

// Route is one departure with three texts.
type Route struct {
	Date        string `contract:"required" doc:"day and local time"`
	Delay       int64  `contract:"required" doc:"minutes"`
	Distance    int64  `contract:"required" doc:"miles"`
	Origin      string `contract:"required" doc:"IATA code"`
	Destination string `contract:"required" doc:"IATA code"`
}

// Trip is a departure that a person took.
type Trip struct {
	ID       int64  `json:"id" contract:"required"`
	Person   int64  `json:"person" contract:"required" doc:"number of the person"`
	Delay    int64  `json:"delay" contract:"required" doc:"minutes"`
	Distance int64  `json:"distance" contract:"required" doc:"miles"`
	Origin   string `json:"origin" contract:"required" doc:"IATA code"`
}

// Person takes trips.
type Person struct {
	Person int64  `json:"person" contract:"required" doc:"number of the person"`
	Home   string `json:"home" contract:"required" doc:"IATA code"`
	Since  int64  `json:"since" contract:"required" doc:"year"`
}

// Order has a column for each kind of quality rule.
type Order struct {
	ID       int64     `json:"id" contract:"required"`
	Token    string    `json:"token" contract:"required" doc:"a UUID"`
	Customer int64     `json:"customer" contract:"required" doc:"number of the person"`
	Email    string    `json:"email" contract:"required"`
	Placed   time.Time `json:"placed" contract:"required"`
	Cents    int64     `json:"cents" contract:"required"`
}
