// Load is a load generator on etcd's Go client, for `make bench-peers`.
//
// As in etcd's own benchmark, clients share a number of connections, and each has one request at a time.
// It prints the lines "begin" and "end" around the measured time, so that its caller can read the counters of
// the servers, and then its figures as one line of JSON.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type options struct {
	endpoint      string
	ca, cert, key string
	work          string
	clients       int
	connections   int
	valueBytes    int
	keys          int
	warmUp        time.Duration
	measured      time.Duration
	timeout       time.Duration
	countErrors   bool
}

// A workload prepares the store, and returns what its clients do.
type workload func(o options, connections []*clientv3.Client) (load, error)

var workloads = map[string]workload{
	"put":          puts,
	"get":          gets,
	"watch":        ownStreams,
	"shared-watch": sharedStreams,
	"kubernetes":   kubernetes,
	"overwrite":    overwrites,
	"mutex":        mutex,
	"event-delay":  eventDelay,
}

func main() {
	var o options
	flag.StringVar(&o.endpoint, "endpoint", "", "URLs of the members, with commas; the connections are spread over them")
	flag.StringVar(&o.ca, "cacert", "", "file of the authority, for mutual TLS")
	flag.StringVar(&o.cert, "cert", "", "file of the client's certificate")
	flag.StringVar(&o.key, "key", "", "file of the client's key")
	flag.StringVar(&o.work, "work", "put", "put, get, watch, shared-watch, kubernetes, overwrite, mutex or event-delay")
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
		endpoints := strings.Split(o.endpoint, ",")
		// Fewer connections than members each send their requests to all in turn.
		if len(connections) >= len(endpoints) {
			endpoints = []string{endpoints[place%len(endpoints)]}
		}
		connection, err := connect(o, endpoints...)
		if err != nil {
			return err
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

func connect(o options, endpoints ...string) (*clientv3.Client, error) {
	config := clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()}
	if o.ca != "" {
		authority, err := os.ReadFile(o.ca)
		if err != nil {
			return nil, err
		}
		own, err := tls.LoadX509KeyPair(o.cert, o.key)
		if err != nil {
			return nil, err
		}
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{own}}
		config.TLS.RootCAs.AppendCertsFromPEM(authority)
	}
	connection, err := clientv3.New(config)
	if err == nil {
		_, err = currentRevision(o, connection)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot connect to %s: %w", strings.Join(endpoints, ","), err)
	}
	return connection, nil
}

// The read is linearizable, so the member has applied all earlier writes afterwards.
func currentRevision(o options, connection *clientv3.Client) (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), o.timeout)
	defer cancel()
	response, err := connection.Get(ctx, "connect")
	if err != nil {
		return 0, err
	}
	return response.Header.Revision, nil
}
