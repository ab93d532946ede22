// Load is a load generator on etcd's Go client, for `make bench-peers`.
//
// As in etcd's own benchmark, clients share a number of connections to one endpoint, and each has one request at a
// time. It prints the lines "begin" and "end" around the measured time, so that its caller can read the counters of
// the servers, and then its figures as one line of JSON.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type options struct {
	endpoint    string
	work        string
	clients     int
	connections int
	valueBytes  int
	keys        int
	warmUp      time.Duration
	measured    time.Duration
	timeout     time.Duration
	countErrors bool
}

// A workload prepares the store, and returns what its clients do.
type workload func(o options, connections []*clientv3.Client) (load, error)

var workloads = map[string]workload{
	"put":          puts,
	"get":          gets,
	"watch":        ownStreams,
	"shared-watch": sharedStreams,
	"kubernetes":   kubernetes,
}

func main() {
	var o options
	flag.StringVar(&o.endpoint, "endpoint", "", "URL of the server")
	flag.StringVar(&o.work, "work", "put", "put, get, watch, shared-watch or kubernetes")
	flag.IntVar(&o.clients, "clients", 1, "clients, or watchers")
	flag.IntVar(&o.connections, "connections", 16, "connections that they share; at most one for each")
	flag.IntVar(&o.valueBytes, "value-bytes", 256, "size of a value")
	flag.IntVar(&o.keys, "keys", 10_000, "keys, which are written first and taken in turn; with 0 each put has a new key")
	flag.DurationVar(&o.warmUp, "warm-up", 500*time.Millisecond, "time before the measurement")
	flag.DurationVar(&o.measured, "measured", 2*time.Second, "measured time")
	flag.DurationVar(&o.timeout, "timeout", 30*time.Second, "time limit of a request")
	flag.BoolVar(&o.countErrors, "count-errors", false, "count requests that fail, instead of ending")
	flag.Parse()
	prepare, isKnown := workloads[o.work]
	if !isKnown || o.endpoint == "" || min(o.clients, o.connections, o.valueBytes) < 1 || o.keys < 0 || o.measured <= 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(o, prepare); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", o.work, err)
		os.Exit(1)
	}
}

func run(o options, prepare workload) error {
	connections := make([]*clientv3.Client, min(o.connections, o.clients))
	for place := range connections {
		connection, err := clientv3.New(clientv3.Config{Endpoints: []string{o.endpoint}, Logger: zap.NewNop()})
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), o.timeout)
		_, err = connection.Get(ctx, "connect")
		cancel()
		if err != nil {
			return fmt.Errorf("cannot connect to %s: %w", o.endpoint, err)
		}
		connections[place] = connection
	}
	prepared, err := prepare(o, connections)
	if err != nil {
		return fmt.Errorf("before the measurement: %w", err)
	}
	measured, err := measure(o, prepared)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(measured)
}
