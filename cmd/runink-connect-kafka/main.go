// Command runink-connect-kafka runs the connector in connectors/kafka.
package main

import "github.com/runink/runink/connectors/kafka"

func main() { kafka.Main() }
