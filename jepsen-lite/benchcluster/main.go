// Command benchcluster measures Carillon alone, or two of its binaries at the same time. "benchcluster far" measures it
// with many far timers, and "benchcluster page" makes the tables and the chart of the performance page.
package main

import (
	"os"

	"github.com/carillon-timers/carillon/jepsen-lite/measure"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "far" {
		measure.Far(os.Args[2:])
		return
	}
	if len(os.Args) > 1 && os.Args[1] == "page" {
		measure.Page(os.Args[2:])
		return
	}
	measure.Main()
}
