// Porcupine judges the history that `chaos --history FILE` has written: each key must be a linearizable register.
// As a control, it must also refuse that history once one read in it is stale.
//
// usage: registers FILE
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	// The value of a key that nobody has written.
	absent        = -1
	timeForOneKey = 2 * time.Minute
)

// A read has no Value, and an unconditional write no Expected. Seen is what the key had before the call.
type call struct {
	Key, Outcome           string
	Value, Expected, Ended *int64
	Seen, Begun            int64
}

var register = porcupine.Model{
	Init: func() any { return int64(absent) },
	Step: func(state, input, _ any) (bool, any) {
		held, c := state.(int64), input.(call)
		writes := c.Value != nil && (c.Expected == nil || *c.Expected == held)
		isPossible := c.Outcome == "unknown" || c.Seen == held && writes == (c.Outcome == "written")
		if writes {
			return isPossible, *c.Value
		}
		return isPossible, held
	},
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: registers FILE")
		os.Exit(2)
	}
	if err := judge(os.Args[1]); err != nil {
		fmt.Fprintf(os.Stderr, "Porcupine, %s: %v\n", os.Args[1], err)
		os.Exit(1)
	}
}

func judge(path string) error {
	keys, err := read(path)
	if err != nil {
		return err
	}
	count, controls := 0, 0
	for key, calls := range keys {
		if result := check(calls); result != porcupine.Ok {
			return fmt.Errorf("the result for the %d calls of %s is %s", len(calls), key, result)
		}
		count += len(calls)
		if falsified := withStaleRead(calls); falsified != nil {
			if result := check(falsified); result != porcupine.Illegal {
				return fmt.Errorf("with a stale read, the result for %s is %s", key, result)
			}
			controls++
		}
	}
	if controls == 0 {
		return errors.New("no key was read after a write")
	}
	fmt.Printf("Porcupine: %d calls of %d keys are linearizable; %d falsified keys are not\n", count, len(keys), controls)
	return nil
}

func read(path string) (map[string][]call, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	keys, decoder := map[string][]call{}, json.NewDecoder(file)
	for line := 1; ; line++ {
		var c call
		if err := decoder.Decode(&c); err == io.EOF {
			return keys, nil
		} else if err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		keys[c.Key] = append(keys[c.Key], c)
	}
}

// A call without a response may take effect at any later time. If nobody has seen its value, that time may as well be
// the end. It is left out then, because each such call doubles the search.
func check(calls []call) porcupine.CheckResult {
	seen := map[int64]bool{}
	for _, c := range calls {
		seen[c.Seen] = true
	}
	var history []porcupine.Operation
	for _, c := range calls {
		switch {
		case c.Outcome == "written" || c.Outcome == "read":
			history = append(history, porcupine.Operation{Input: c, Call: c.Begun, Return: *c.Ended})
		case c.Outcome == "unknown" && c.Value != nil && seen[*c.Value]:
			history = append(history, porcupine.Operation{Input: c, Call: c.Begun, Return: math.MaxInt64})
		}
	}
	return porcupine.CheckOperationsTimeout(register, history, timeForOneKey)
}

// The first read that has begun after a write had ended does not see any write. Returns nil if there is no such read.
func withStaleRead(calls []call) []call {
	write := slices.IndexFunc(calls, func(c call) bool { return c.Outcome == "written" })
	read := slices.IndexFunc(calls, func(c call) bool {
		return write >= 0 && c.Outcome == "read" && c.Value == nil && c.Begun > *calls[write].Ended
	})
	if read < 0 {
		return nil
	}
	falsified := slices.Clone(calls)
	falsified[read].Seen = absent
	return falsified
}
