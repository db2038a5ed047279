// Command runink-connect-iceberg runs the connector in connectors/iceberg.
package main

import "github.com/runink/runink/connectors/iceberg"

func main() { iceberg.Main() }
