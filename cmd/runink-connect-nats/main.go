// Command runink-connect-nats runs the connector in connectors/nats.
package main

import "github.com/runink/runink/connectors/nats"

func main() { nats.Main() }
