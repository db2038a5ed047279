// Command runink-connect-http runs the connector in connectors/http.
package main

import "github.com/runink/runink/connectors/http"

func main() { http.Main() }
