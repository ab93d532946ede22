package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const watchedKey = "watched"

// A write in a quiet cluster follows a pause of up to a heartbeat interval more than the least.
const pauseMin, heartbeatInterval = 10 * time.Millisecond, 100 * time.Millisecond

func ownStreams(o options, connections []*clientv3.Client) (load, error) {
	return fanOut(o, connections, clientv3.NewWatcher)
}

func sharedStreams(o options, connections []*clientv3.Client) (load, error) {
	return fanOut(o, connections, func(connection *clientv3.Client) clientv3.Watcher { return connection })
}

// One client writes a key. Its request lasts until every watcher has the event.
func fanOut(o options, connections []*clientv3.Client, streamOf func(*clientv3.Client) clientv3.Watcher) (load, error) {
	var missing atomic.Int64
	completed := make(chan error, 1)
	for watcher := range o.clients {
		responses, err := watch(o, streamOf(connections[watcher%len(connections)]), watchedKey)
		if err != nil {
			return load{}, err
		}
		go func() {
			for response := range responses {
				if len(response.Events) > 0 && missing.Add(-int64(len(response.Events))) == 0 {
					completed <- nil
				}
			}
			completed <- errors.New("a watch has ended")
		}()
	}
	put := func(ctx context.Context, _ int) error {
		if missing.Swap(int64(o.clients)) != 0 {
			return errors.New("an event is repeated")
		}
		if _, err := connections[0].Put(ctx, watchedKey, randomValue(o.valueBytes)); err != nil {
			return err
		}
		select {
		case err := <-completed:
			return err
		case <-ctx.Done():
			return fmt.Errorf("%d watchers lack an event", missing.Load())
		}
	}
	return load{clients: 1, request: put}, nil
}

// One client writes at the first endpoint. The latency lasts from the response until a watch at the last has the event.
func eventDelay(o options, _ []*clientv3.Client) (load, error) {
	endpoints := strings.Split(o.endpoint, ",")
	writer, err := connect(o, endpoints[0])
	if err != nil {
		return load{}, err
	}
	watcher, err := connect(o, endpoints[len(endpoints)-1])
	if err != nil {
		return load{}, err
	}
	responses, err := watch(o, watcher, watchedKey)
	if err != nil {
		return load{}, err
	}
	var latency time.Duration
	request := func(ctx context.Context, _ int) error {
		sleep(ctx, pauseMin+rand.N(heartbeatInterval))
		put, err := writer.Put(ctx, watchedKey, randomValue(o.valueBytes))
		if err != nil {
			return err
		}
		acknowledged := time.Now()
		select {
		case response := <-responses:
			latency = time.Since(acknowledged)
			if len(response.Events) != 1 || response.Events[0].Kv.ModRevision != put.Header.Revision {
				return fmt.Errorf("the watch has another response than revision %d: %v", put.Header.Revision, response.Err())
			}
			return nil
		case <-ctx.Done():
			return errors.New("the watch lacks an event")
		}
	}
	return load{clients: 1, request: request, latency: &latency}, nil
}

// Returns when the server has created the watch.
func watch(o options, stream clientv3.Watcher, key string, with ...clientv3.OpOption) (clientv3.WatchChan, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(o.timeout, cancel).Stop()
	responses := stream.Watch(ctx, key, append(with, clientv3.WithCreatedNotify())...)
	if first := <-responses; !first.Created || first.Err() != nil {
		return nil, fmt.Errorf("the watch of %s is not created: %v", key, first.Err())
	}
	return responses, nil
}
