// A host of dragonboat for bench-groups, which starts three of them. It serves the requests in ../src/control.rs that
// the row `dragonboat` needs, and exits when its input closes.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime/debug"
)

type request struct {
	Request string `json:"request"`
	Groups  uint64 `json:"groups"`
	Clients int    `json:"clients"`
}

func main() {
	var options options
	flag.Uint64Var(&options.node, "node", 0, "the place of this host among the addresses, from 1")
	flag.StringVar(&options.addresses, "addresses", "", "the addresses of all hosts, with commas between them")
	flag.StringVar(&options.data, "data", "", "the directory of this host")
	flag.StringVar(&options.certificates, "certificates", "", "the directory with host.pem and host.key")
	flag.StringVar(&options.logStore, "log-store", "pebble", "pebble or tan")
	flag.Uint64Var(&options.shards, "shards", 1, "the workers of each kind, and the shards of pebble")
	flag.IntVar(&options.gcPercent, "gc-percent", 400, "as GOGC")
	flag.Parse()
	debug.SetGCPercent(options.gcPercent)
	if err := serve(options); err != nil {
		log.Fatalf("host %d: %v", options.node, err)
	}
}

func serve(options options) error {
	lines := make(chan string, 16)
	go func() {
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			lines <- input.Text()
		}
		os.Exit(0)
	}()
	host, err := startHost(options)
	if err != nil {
		return err
	}
	output := json.NewEncoder(os.Stdout)
	var response any = map[string]string{"description": options.describe()}
	for {
		if err := output.Encode(response); err != nil {
			return err
		}
		var request request
		if err := json.Unmarshal([]byte(<-lines), &request); err != nil {
			return err
		}
		if response, err = respond(host, request); err != nil {
			return fmt.Errorf("%s: %w", request.Request, err)
		}
	}
}

func respond(host *host, request request) (any, error) {
	var err error
	switch name := request.Request; {
	case name == "create":
		err = host.create(request.Groups)
	case name == "status":
		return host.status(), nil
	case name == "start_clients":
		host.clients, err = startClients(host.nodeHost, host.led(), request.Clients)
	case name == "measure" && host.clients != nil:
		host.clients.measure()
	case name == "stop_clients" && host.clients != nil:
		return host.clients.stop(), nil
	default:
		err = fmt.Errorf("host %d does not expect this request", host.node)
	}
	return nil, err
}
