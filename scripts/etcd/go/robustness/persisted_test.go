package robustness

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// persistedRequests returns the writes in the order in which they were applied, which etcd's own test reads from the
// WAL. Each revision needs a request of a client that produces it in etcd's model. The responses decide, and the
// events only where a response was lost or does not tell what has changed.
func persistedRequests(reports []report.ClientReport) ([]model.EtcdRequest, error) {
	var operations []porcupine.Operation
	for _, client := range reports {
		operations = append(operations, client.KeyValue...)
	}
	slices.SortFunc(operations, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })

	var persisted, compactions []model.EtcdRequest
	var acknowledged, failed, revocations []porcupine.Operation
	state := model.DeterministicModel(model.ModelKeys(operations)).Init().(model.EtcdState)
	for _, operation := range operations {
		request, response := split(operation)
		switch {
		case request.IsRead():
		case request.Type == model.LeaseGrant:
			// A grant has no revision of its own, and no lease is used before its grant.
			state, _ = state.Step(request)
			persisted = append(persisted, request)
		case request.Type == model.Compact && response.Error != "":
			compactions = append(compactions, request)
		case request.Type == model.LeaseRevoke:
			revocations = append(revocations, operation)
		case request.Type == model.Txn && response.Error != "":
			failed = append(failed, operation)
		case request.Type == model.Txn:
			acknowledged = append(acknowledged, operation)
		}
	}

	candidates, seen := slices.Concat(acknowledged, failed, revocations), seenRevisions(reports)
	last := report.OperationsMaxRevision(reports)
	for state.Revision < last || seen[state.Revision+1].events != nil {
		next := seen[state.Revision+1]
		index := slices.IndexFunc(candidates, func(it porcupine.Operation) bool { return produces(it, state, next) })
		if index < 0 {
			return nil, fmt.Errorf("no request explains revision %d, whose events are %v", state.Revision+1, next.events)
		}
		request, _ := split(candidates[index])
		state, _ = state.Step(request)
		persisted = append(persisted, request)
		candidates = slices.Delete(candidates, index, index+1)
	}
	// The checks assume that a failed compaction which is missing here had no effect. At the end, it may have had one.
	return append(persisted, compactions...), nil
}

// What the watches have received of one revision.
type seenRevision struct {
	events map[string]model.Event
	// In the unit of porcupine.Operation.Call.
	firstArrival int64
}

func seenRevisions(reports []report.ClientReport) map[int64]seenRevision {
	revisions := map[int64]seenRevision{}
	for _, client := range reports {
		for _, watch := range client.Watch {
			for _, response := range watch.Responses {
				for _, event := range response.Events {
					seen, isKnown := revisions[event.Revision]
					if !isKnown {
						seen = seenRevision{map[string]model.Event{}, response.Time.Nanoseconds()}
					}
					seen.events[event.Key] = event.Event
					seen.firstArrival = min(seen.firstArrival, response.Time.Nanoseconds())
					revisions[event.Revision] = seen
				}
			}
		}
	}
	return revisions
}

// produces tells whether an operation can be the one that has led from a state to the next revision.
func produces(operation porcupine.Operation, before model.EtcdState, seen seenRevision) bool {
	request, response := split(operation)
	isAcknowledged := response.Error == ""
	if isAcknowledged && response.Revision != before.Revision+1 {
		return false
	}
	after, expected := before.Step(request)
	switch {
	case after.Revision == before.Revision:
		return false
	case isAcknowledged && (request.Type == model.Txn || seen.events == nil):
		return model.Match(expected, response)
	default:
		return operation.Call < seen.firstArrival && maps.Equal(eventsBetween(before, after), seen.events)
	}
}

func eventsBetween(before, after model.EtcdState) map[string]model.Event {
	events := map[string]model.Event{}
	for index, key := range after.Keys {
		value := after.KeyValues[index]
		if value == nil && before.KeyValues[index] != nil {
			events[key] = model.Event{Type: model.DeleteOperation, Key: key}
		} else if value != nil && value.ModRevision == after.Revision {
			events[key] = model.Event{Type: model.PutOperation, Key: key, Value: value.Value}
		}
	}
	return events
}

func split(operation porcupine.Operation) (model.EtcdRequest, model.MaybeEtcdResponse) {
	return operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)
}
