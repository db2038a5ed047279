// Command runink-connect-push runs the connector in connectors/push.
package main

import "github.com/runink/runink/connectors/push"

func main() { push.Main() }
