package main

import (
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"

	"github.com/lni/dragonboat/v4/statemachine"
)

const (
	keys         = 1000
	keyBytes     = 8
	valueBytes   = 100
	commandBytes = keyBytes + valueBytes
)

// valueMap is the state machine of ../src/host/map.rs.
type valueMap map[[keyBytes]byte][valueBytes]byte

func newMap(uint64, uint64) statemachine.IStateMachine {
	return valueMap{}
}

// randomize writes a random key and a random value into a command.
func randomize(command []byte) {
	binary.BigEndian.PutUint64(command, rand.Uint64N(keys))
	for value := command[keyBytes:]; len(value) >= 8; value = value[8:] {
		binary.LittleEndian.PutUint64(value, rand.Uint64())
	}
}

func (m valueMap) Update(entry statemachine.Entry) (statemachine.Result, error) {
	return statemachine.Result{}, m.put(entry.Cmd)
}

func (m valueMap) Lookup(query any) (any, error) {
	key, isKey := query.([keyBytes]byte)
	if !isKey {
		return nil, errors.New("not a key")
	}
	return m[key], nil
}

func (m valueMap) SaveSnapshot(output io.Writer, _ statemachine.ISnapshotFileCollection, _ <-chan struct{}) error {
	state := make([]byte, 0, len(m)*commandBytes)
	for key, value := range m {
		state = append(append(state, key[:]...), value[:]...)
	}
	_, err := output.Write(state)
	return err
}

func (m valueMap) RecoverFromSnapshot(input io.Reader, _ []statemachine.SnapshotFile, _ <-chan struct{}) error {
	state, err := io.ReadAll(input)
	clear(m)
	for err == nil && len(state) > 0 {
		length := min(commandBytes, len(state))
		err = m.put(state[:length])
		state = state[length:]
	}
	return err
}

func (m valueMap) Close() error {
	return nil
}

func (m valueMap) put(command []byte) error {
	if len(command) != commandBytes {
		return errors.New("not a key and a value")
	}
	m[[keyBytes]byte(command)] = [valueBytes]byte(command[keyBytes:])
	return nil
}
