package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	mutexName          = "/mutex"
	keysPerTransaction = 100
	// The history is compacted each time that the puts have as many bytes as all keys, or so many if that is more.
	compactionBytesMin = 4 << 20
)

// Puts to random keys. Compactions follow the written bytes, so that a quicker server has no longer history.
func overwrites(o options, connections []*clientv3.Client) (load, error) {
	if o.keys == 0 {
		return load{}, errors.New("there are no keys to overwrite")
	}
	var count atomic.Int64
	interval := int64(max(o.keys, compactionBytesMin/o.valueBytes))
	due := make(chan int64, 1)
	put := func(ctx context.Context, client int) error {
		response, err := connections[client%len(connections)].Put(ctx, numberedKey(rand.IntN(o.keys)), randomValue(o.valueBytes))
		if err == nil && count.Add(1)%interval == 0 {
			select {
			case due <- response.Header.Revision:
			case <-ctx.Done():
				return errors.New("a compaction does not end")
			}
		}
		return err
	}
	compacted := make(chan error, 1)
	go func() { compacted <- compactAll(o, connections[0], due) }()
	verify := func(context.Context) error {
		close(due)
		return <-compacted
	}
	return load{clients: o.clients, request: put, verify: verify}, writeKeys(o, connections[0])
}

func compactAll(o options, connection *clientv3.Client, revisions <-chan int64) (failure error) {
	var last int64
	for revision := range revisions {
		// The response of a member that lags can arrive after those of much later puts.
		if failure == nil && revision > last {
			last = revision
			failure = within(context.Background(), o.timeout, func(ctx context.Context) error {
				_, err := connection.Compact(ctx, revision)
				return err
			})
		}
	}
	return failure
}

// One client locks and unlocks a mutex whose earlier holders have left deleted keys. The latency is that of the lock.
func mutex(o options, connections []*clientv3.Client) (load, error) {
	err := fill(o, o.keys/keysPerTransaction, func(ctx context.Context, number int) error {
		prefix := fmt.Sprintf("%s/%012x-", mutexName, number)
		var puts []clientv3.Op
		for key := range keysPerTransaction {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s%03x", prefix, key), ""))
		}
		if _, err := connections[0].Txn(ctx).Then(puts...).Commit(); err != nil {
			return err
		}
		_, err := connections[0].Delete(ctx, prefix, clientv3.WithPrefix())
		return err
	})
	if err != nil {
		return load{}, err
	}
	session, err := concurrency.NewSession(connections[0])
	if err != nil {
		return load{}, err
	}
	lock := concurrency.NewMutex(session, mutexName)
	var latency time.Duration
	request := func(ctx context.Context, _ int) error {
		begun := time.Now()
		if err := lock.Lock(ctx); err != nil {
			return err
		}
		latency = time.Since(begun)
		return lock.Unlock(ctx)
	}
	return load{clients: 1, request: request, latency: &latency}, nil
}
