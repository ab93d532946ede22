package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Clients that write the keys before a measurement.
const fillingClientsMax = 64

// Their values have at most so many bytes together. More would set the peak memory of the servers.
const fillingBytesMax = 4 << 20

// Values are parts of this, so that they cannot be compressed and cost the generator nothing.
var randomBytes = func() string {
	bytes := make([]byte, 8<<20)
	rand.Read(bytes)
	return string(bytes)
}()

func puts(o options, connections []*clientv3.Client) (load, error) {
	var next atomic.Int64
	put := func(ctx context.Context, client int) error {
		number := int(next.Add(1))
		if o.keys > 0 {
			number %= o.keys
		}
		_, err := connections[client%len(connections)].Put(ctx, numberedKey(number), randomValue(o.valueBytes))
		return err
	}
	return load{clients: o.clients, request: put}, writeKeys(o, connections[0])
}

// Linearizable reads of one key each.
func gets(o options, connections []*clientv3.Client) (load, error) {
	var next atomic.Int64
	get := func(ctx context.Context, client int) error {
		key := numberedKey(int(next.Add(1)) % max(o.keys, 1))
		response, err := connections[client%len(connections)].Get(ctx, key)
		if err == nil && (len(response.Kvs) != 1 || len(response.Kvs[0].Value) != o.valueBytes) {
			return fmt.Errorf("%s lacks its value", key)
		}
		return err
	}
	return load{clients: o.clients, request: get}, writeKeys(o, connections[0])
}

func writeKeys(o options, connection *clientv3.Client) error {
	batch := max(1, min(100, 32<<10/o.valueBytes))
	return fill(o, (o.keys+batch-1)/batch, func(ctx context.Context, number int) error {
		var operations []clientv3.Op
		for key := number * batch; key < min((number+1)*batch, o.keys); key++ {
			operations = append(operations, clientv3.OpPut(numberedKey(key), randomValue(o.valueBytes)))
		}
		_, err := connection.Txn(ctx).Then(operations...).Commit()
		return err
	})
}

// Calls write once for each number below count.
func fill(o options, count int, write func(ctx context.Context, number int) error) error {
	fillingClients := max(1, min(fillingClientsMax, fillingBytesMax/o.valueBytes))
	failures := make([]error, fillingClients)
	var running sync.WaitGroup
	for client := range fillingClients {
		running.Go(func() {
			for number := client; number < count && failures[client] == nil; number += fillingClients {
				call := func(ctx context.Context) error { return write(ctx, number) }
				failures[client] = within(context.Background(), o.timeout, call)
			}
		})
	}
	running.Wait()
	return cmp.Or(failures...)
}

func numberedKey(number int) string {
	return fmt.Sprintf("key-%08d", number)
}

func randomValue(bytes int) string {
	bytes = min(bytes, len(randomBytes))
	start := mathrand.IntN(len(randomBytes) - bytes + 1)
	return randomBytes[start : start+bytes]
}
