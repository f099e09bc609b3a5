package main

import (
	"fmt"
	"time"
)

// unsettled is the end of the demo that verify leaves out: its samples may still be on their way.
const unsettled = "5s"

// verify compares VictoriaMetrics with the databases of both servers.
func (d *demo) verify(since time.Time) {
	if err := d.vm.Flush(); err != nil {
		d.stage.Errorf("%v", err)
	}
	printLine("*** highlander verify compares VictoriaMetrics with both servers")
	result := d.cluster.Nodes[0].Command("verify", "--prometheus", d.servers["a"].Web, "--prometheus", d.servers["b"].Web,
		"--query-url", d.vm.Web, "--since", since.Format(time.RFC3339), "--until", unsettled, "--match", `{job="demo"}`)
	fmt.Print("\n", result.Stdout, result.Stderr)
	if result.Code != 0 {
		d.stage.Errorf("this is not what the demo promises")
	}
}
