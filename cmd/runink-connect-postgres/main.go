// Command runink-connect-postgres runs the connector in connectors/postgres.
package main

import "github.com/runink/runink/connectors/postgres"

func main() { postgres.Main() }
