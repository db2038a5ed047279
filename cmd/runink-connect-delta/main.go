// Command runink-connect-delta runs the connector in connectors/delta.
package main

import "github.com/runink/runink/connectors/delta"

func main() { delta.Main() }
