package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"
)

const (
	writeTimeMax    = 10 * time.Second
	pauseAfterError = time.Millisecond
)

// clients write in a closed loop, each time to a random group. A write counts if it ends between measure and stop.
type clients struct {
	nodeHost *dragonboat.NodeHost
	groups   []uint64
	running  sync.WaitGroup
	began    time.Time
	hasBegun atomic.Bool
	hasEnded atomic.Bool
	// Those of each client.
	outcomes []writes
}

type writes struct {
	Seconds         float64 `json:"seconds"`
	LatenciesMicros []int64 `json:"latencies_micros"`
	Errors          uint64  `json:"errors"`
	LastError       string  `json:"last_error,omitempty"`
}

func startClients(nodeHost *dragonboat.NodeHost, groups []uint64, count int) (*clients, error) {
	if count > 0 && len(groups) == 0 {
		return nil, errors.New("the host has clients, and leads no group")
	}
	c := &clients{nodeHost: nodeHost, groups: groups, outcomes: make([]writes, count)}
	for place := range count {
		c.running.Go(func() { c.outcomes[place] = c.write() })
	}
	return c, nil
}

func (c *clients) measure() {
	c.began = time.Now()
	c.hasBegun.Store(true)
}

func (c *clients) stop() writes {
	c.hasEnded.Store(true)
	all := writes{Seconds: time.Since(c.began).Seconds(), LatenciesMicros: []int64{}}
	c.running.Wait()
	for _, outcomes := range c.outcomes {
		all.LatenciesMicros = append(all.LatenciesMicros, outcomes.LatenciesMicros...)
		all.Errors += outcomes.Errors
		if outcomes.LastError != "" {
			all.LastError = outcomes.LastError
		}
	}
	return all
}

func (c *clients) write() (outcomes writes) {
	// These sessions detect no duplicates, and so cost nothing.
	var sessions []*client.Session
	for _, group := range c.groups {
		sessions = append(sessions, c.nodeHost.GetNoOPSession(group))
	}
	// A proposal copies its command.
	command := make([]byte, commandBytes)
	for {
		randomize(command)
		sent := time.Now()
		err := c.propose(sessions[rand.IntN(len(sessions))], command)
		if c.hasEnded.Load() {
			return outcomes
		}
		counts := c.hasBegun.Load()
		if err != nil {
			if counts {
				outcomes.Errors++
			}
			outcomes.LastError = err.Error()
			time.Sleep(pauseAfterError)
		} else if counts {
			outcomes.LatenciesMicros = append(outcomes.LatenciesMicros, time.Since(sent).Microseconds())
		}
	}
}

// propose returns when the command is applied. Unlike SyncPropose it needs no context with a timer.
func (c *clients) propose(session *client.Session, command []byte) error {
	request, err := c.nodeHost.Propose(session, command, writeTimeMax)
	if err != nil {
		return err
	}
	defer request.Release()
	if result := <-request.AppliedC(); !result.Completed() {
		return fmt.Errorf("the command was not applied: %+v", result)
	}
	return nil
}
