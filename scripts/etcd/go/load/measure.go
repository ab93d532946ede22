package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A client that is refused waits for so long.
const retryInterval = 100 * time.Millisecond

// A load is what clients do in a closed loop.
type load struct {
	clients int
	// Sends one request of a client, and checks the response.
	request func(ctx context.Context, client int) error
	// Optional, with one client. Its request stores here what counts in place of its whole time.
	latency *time.Duration
	// Optional. Runs once, from the start of the measured time.
	beside func(ctx context.Context) error
	// Optional. Runs after the last request.
	verify func(ctx context.Context) error
}

// The figures of the requests that had one outcome.
type figures struct {
	Requests  int     `json:"requests"`
	PerSecond float64 `json:"per_second"`
	P50Ms     float64 `json:"p50_ms"`
	P99Ms     float64 `json:"p99_ms"`
}

type result struct {
	figures
	Errors map[string]figures `json:"errors"`
}

// Requests count if they complete within the measured time. Failures count whenever they occur.
func measure(o options, l load) (result, error) {
	ctx, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	from := time.Now().Add(o.warmUp)
	until := from.Add(o.measured)
	var lock sync.Mutex
	var successes []time.Duration
	failures := map[string][]time.Duration{}
	var running sync.WaitGroup
	for client := range l.clients {
		running.Go(func() {
			for begun := time.Now(); begun.Before(until) && ctx.Err() == nil; begun = time.Now() {
				err := within(ctx, o.timeout, func(ctx context.Context) error { return l.request(ctx, client) })
				completed := time.Now()
				latency := completed.Sub(begun)
				if l.latency != nil {
					latency = *l.latency
				}
				lock.Lock()
				if err != nil {
					failures[err.Error()] = append(failures[err.Error()], completed.Sub(begun))
				} else if completed.After(from) && completed.Before(until) {
					successes = append(successes, latency)
				}
				lock.Unlock()
				if err != nil && o.countErrors {
					time.Sleep(retryInterval)
				} else if err != nil {
					fail(err)
				}
			}
		})
	}
	sleep(ctx, time.Until(from))
	fmt.Println("begin")
	if l.beside != nil {
		running.Go(func() {
			if err := within(ctx, o.measured+o.timeout, l.beside); err != nil {
				fail(err)
			}
		})
	}
	sleep(ctx, time.Until(until))
	fmt.Println("end")
	running.Wait()
	err := context.Cause(ctx)
	if err == nil && l.verify != nil {
		err = within(ctx, o.timeout, l.verify)
	}
	if err == nil && len(successes)+len(failures) == 0 {
		err = errors.New("no request has completed in the measured time")
	}
	measured := result{figuresOf(successes, o.measured), map[string]figures{}}
	for message, times := range failures {
		measured.Errors[message] = figuresOf(times, o.measured)
	}
	return measured, err
}

func figuresOf(times []time.Duration, measured time.Duration) figures {
	if len(times) == 0 {
		return figures{}
	}
	slices.Sort(times)
	percentileMs := func(percent int) float64 { return times[len(times)*percent/100].Seconds() * 1e3 }
	return figures{len(times), float64(len(times)) / measured.Seconds(), percentileMs(50), percentileMs(99)}
}

func within(ctx context.Context, limit time.Duration, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return call(ctx)
}

func sleep(ctx context.Context, length time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(length):
	}
}
