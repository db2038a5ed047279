// Package contracts defines the row types of the benchmark's sources.
package contracts

// Flight is a departure with one string column.
type Flight struct {
	Time     float64 `contract:"required" doc:"local hour of the departure"`
	Delay    int64   `contract:"required" doc:"minutes"`
	Distance int64   `contract:"required" doc:"miles"`
	Origin   string  `contract:"required" doc:"IATA code"`
}

// Route is a departure with three string columns.
type Route struct {
	Date        string `contract:"required" doc:"day and local time"`
	Delay       int64  `contract:"required" doc:"minutes"`
	Distance    int64  `contract:"required" doc:"miles"`
	Origin      string `contract:"required" doc:"IATA code"`
	Destination string `contract:"required" doc:"IATA code"`
}

// Trip is a flight taken by one person.
type Trip struct {
	ID       int64  `json:"id" contract:"required"`
	Person   int64  `json:"person" contract:"required" doc:"person ID"`
	Delay    int64  `json:"delay" contract:"required" doc:"minutes"`
	Distance int64  `json:"distance" contract:"required" doc:"miles"`
	Origin   string `json:"origin" contract:"required" doc:"IATA code"`
}

// Person is a traveller, to whom trips refer.
type Person struct {
	Person int64  `json:"person" contract:"required" doc:"person ID"`
	Home   string `json:"home" contract:"required" doc:"IATA code"`
	Since  int64  `json:"since" contract:"required" doc:"year"`
}
