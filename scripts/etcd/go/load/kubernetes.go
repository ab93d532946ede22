package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	resources           = 40
	objectsPerResource  = 100
	watchesPerResource  = 5
	objectBytesMin      = 2 << 10
	objectBytesMax      = 10 << 10
	pageObjects         = 40
	eventsPerLease      = 100
	eventSecondsToLive  = 3600
	eventsPrefix        = "/registry/events/default/"
	verificationPolling = 10 * time.Millisecond
)

// The requests of Kubernetes' API servers. Each client changes objects of its own, so no comparison may be false.
type controlPlane struct {
	connections []*clientv3.Client
	// The mod revision of each object; 0 while it is deleted.
	revisions []int64
	clients   []apiClient
	// The events that the watches must get, and those that they have got.
	expected, received atomic.Int64
	watchFailure       atomic.Pointer[error]
}

type apiClient struct {
	// Seeded, so that all servers get the same requests.
	random *rand.Rand
	// The lease of its latest events, and the number of all.
	lease  clientv3.LeaseID
	events int
	// The rest of a list that it has begun, unless listFrom is empty.
	listFrom, listEnd string
	listRevision      int64
}

func kubernetes(o options, connections []*clientv3.Client) (load, error) {
	plane := &controlPlane{connections: connections, revisions: make([]int64, resources*objectsPerResource)}
	if o.clients > len(plane.revisions) {
		return load{}, fmt.Errorf("at most %d clients, one for each object", len(plane.revisions))
	}
	for client := range o.clients {
		plane.clients = append(plane.clients, apiClient{random: rand.New(rand.NewPCG(uint64(client), 0))})
	}
	err := fill(o, len(plane.revisions), func(ctx context.Context, object int) error {
		value := objectValue(rand.New(rand.NewPCG(uint64(object), 1)))
		return plane.change(ctx, connections[0], object, clientv3.OpPut(objectKey(object), value))
	})
	if err != nil {
		return load{}, err
	}
	plane.expected.Store(0)
	// A follower may not have applied these changes yet, and would send their events.
	filled, err := currentRevision(o, connections[0])
	if err != nil {
		return load{}, err
	}
	for number := range resources * watchesPerResource {
		connection, prefix := connections[number%len(connections)], resourcePrefix(number/watchesPerResource)
		responses, err := watch(o, connection, prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(filled+1))
		if err != nil {
			return load{}, err
		}
		go plane.receive(responses)
	}
	compact := func(ctx context.Context) error { return plane.compactAfter(ctx, o.measured/2) }
	return load{clients: o.clients, request: plane.request, beside: compact, verify: plane.awaitEvents}, nil
}

func (p *controlPlane) request(ctx context.Context, number int) error {
	client, connection := &p.clients[number], p.connections[number%len(p.connections)]
	object := number + len(p.clients)*client.random.IntN(len(p.revisions)/len(p.clients))
	switch percent := client.random.IntN(100); {
	case client.listFrom != "":
		return client.nextPage(ctx, connection)
	case percent < 2:
		prefix := resourcePrefix(client.random.IntN(resources))
		client.listFrom, client.listEnd, client.listRevision = prefix, clientv3.GetPrefixRangeEnd(prefix), 0
		return client.nextPage(ctx, connection)
	case percent < 12:
		return client.createEvent(ctx, connection, number)
	case percent < 42:
		return p.get(ctx, connection, object)
	case percent < 45 && p.revisions[object] != 0:
		return p.change(ctx, connection, object, clientv3.OpDelete(objectKey(object)))
	default:
		return p.change(ctx, connection, object, clientv3.OpPut(objectKey(object), objectValue(client.random)))
	}
}

func (p *controlPlane) change(ctx context.Context, connection *clientv3.Client, object int, operation clientv3.Op) error {
	revision, err := ifUnchanged(ctx, connection, p.revisions[object], operation)
	if operation.IsDelete() {
		revision = 0
	}
	p.revisions[object] = revision
	p.expected.Add(watchesPerResource)
	return err
}

func (p *controlPlane) get(ctx context.Context, connection *clientv3.Client, object int) error {
	response, err := connection.Get(ctx, objectKey(object))
	if err != nil {
		return err
	}
	var revision int64
	if len(response.Kvs) > 0 {
		revision = response.Kvs[0].ModRevision
	}
	if revision != p.revisions[object] {
		return fmt.Errorf("%s has revision %d, not %d", objectKey(object), revision, p.revisions[object])
	}
	return nil
}

func (p *controlPlane) receive(responses clientv3.WatchChan) {
	var err error
	for response := range responses {
		p.received.Add(int64(len(response.Events)))
		err = response.Err()
	}
	err = errors.Join(errors.New("a watch has ended"), err)
	p.watchFailure.Store(&err)
}

// Compacts up to the revision of now, as Kubernetes does with that of five minutes ago.
func (p *controlPlane) compactAfter(ctx context.Context, delay time.Duration) error {
	due := time.Now().Add(delay)
	response, err := p.connections[0].Get(ctx, "compact_rev_key")
	if err != nil {
		return err
	}
	sleep(ctx, time.Until(due))
	_, err = p.connections[0].Compact(ctx, response.Header.Revision)
	return err
}

func (p *controlPlane) awaitEvents(ctx context.Context) error {
	for p.received.Load() != p.expected.Load() {
		if err := p.watchFailure.Load(); err != nil {
			return *err
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the watches have got %d events, not %d", p.received.Load(), p.expected.Load())
		}
		sleep(ctx, verificationPolling)
	}
	return nil
}

// All pages of a list are read at the revision of the first.
func (c *apiClient) nextPage(ctx context.Context, connection *clientv3.Client) error {
	response, err := connection.Get(ctx, c.listFrom,
		clientv3.WithRange(c.listEnd), clientv3.WithLimit(pageObjects), clientv3.WithRev(c.listRevision))
	c.listFrom = ""
	if err != nil || !response.More {
		return err
	}
	if len(response.Kvs) != pageObjects {
		return fmt.Errorf("a page before the last has %d objects", len(response.Kvs))
	}
	c.listFrom = string(response.Kvs[pageObjects-1].Key) + "\x00"
	if c.listRevision == 0 {
		c.listRevision = response.Header.Revision
	}
	return nil
}

// The grant of a lease is a request of its own, in place of the event.
func (c *apiClient) createEvent(ctx context.Context, connection *clientv3.Client, number int) error {
	c.events++
	if c.events%eventsPerLease == 1 {
		response, err := connection.Grant(ctx, eventSecondsToLive)
		if err == nil {
			c.lease = response.ID
		}
		return err
	}
	key := fmt.Sprintf("%sevent-%04d.%08d", eventsPrefix, number, c.events)
	_, err := ifUnchanged(ctx, connection, 0, clientv3.OpPut(key, randomValue(objectBytesMin), clientv3.WithLease(c.lease)))
	return err
}

// Returns the revision of the change.
func ifUnchanged(ctx context.Context, connection *clientv3.Client, revision int64, operation clientv3.Op) (int64, error) {
	key := string(operation.KeyBytes())
	unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revision)
	response, err := connection.Txn(ctx).If(unchanged).Then(operation).Else(clientv3.OpGet(key)).Commit()
	if err != nil {
		return 0, err
	}
	if !response.Succeeded {
		return 0, fmt.Errorf("%s does not have revision %d", key, revision)
	}
	return response.Header.Revision, nil
}

func resourcePrefix(resource int) string {
	return fmt.Sprintf("/registry/resource-%02d/", resource)
}

func objectKey(object int) string {
	return fmt.Sprintf("%sdefault/object-%04d", resourcePrefix(object/objectsPerResource), object)
}

func objectValue(random *rand.Rand) string {
	return randomValue(objectBytesMin + random.IntN(objectBytesMax-objectBytesMin+1))
}
