// Command runink-connect-s3 runs the connector in connectors/s3.
package main

import "github.com/runink/runink/connectors/s3"

func main() { s3.Main() }
