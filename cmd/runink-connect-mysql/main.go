// Command runink-connect-mysql runs the connector in connectors/mysql.
package main

import "github.com/runink/runink/connectors/mysql"

func main() { mysql.Main() }
