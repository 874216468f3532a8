package protocol

import (
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// AppendNewEvent encodes one of the events of append_events:
//
//	string   ID: uvarint length, bytes
//	string   Key
//	bytes    data, as [AppendData] encodes it
func AppendNewEvent(b []byte, id, key string, s python.Serializer, message any) ([]byte, error) {
	if len(id) > MaxIDBytes || len(key) > MaxIDBytes {
		return nil, fmt.Errorf("ID of %d bytes, Key of %d bytes: want at most %d", len(id), len(key), MaxIDBytes)
	}
	data, err := AppendData(nil, s, message)
	if err != nil {
		return nil, err
	}
	return varint.AppendBytes(varint.AppendBytes(varint.AppendBytes(b, id), key), data), nil
}

// CheckAppend returns an error if events, encoded in size bytes, exceed [MaxAppendBytes].
func CheckAppend[T any](events []T, size int) error {
	size += EventOverhead * len(events)
	if size > MaxAppendBytes {
		return fmt.Errorf("%d events of %d bytes: want at most %d together", len(events), size, MaxAppendBytes)
	}
	return nil
}

// AppendData encodes a message as the log stores it: the serializer's id, then the value.
func AppendData(b []byte, s python.Serializer, message any) ([]byte, error) {
	start := len(b)
	b, err := s.AppendValue(append(b, s.ID()), message)
	if err != nil {
		return nil, fmt.Errorf("message: %w", err)
	}
	if err := checkMessageSize(len(b) - start - 1); err != nil {
		return nil, err
	}
	return b, nil
}

func checkMessageSize(n int) error {
	if n > MaxDurableBytes {
		return fmt.Errorf("message of %d bytes: want at most %d", n, MaxDurableBytes)
	}
	return nil
}

// ParseNewEvents decodes and validates what [AppendNewEvent] wrote. The data alias b.
func ParseNewEvents(b []byte) (events []fsm.NewEvent, err error) {
	r := varint.NewReader(b, ErrMalformed)
	for r.More() {
		events = append(events, fsm.NewEvent{ID: r.Text(MaxIDBytes), Key: r.Text(MaxIDBytes), Data: r.Bytes()})
	}
	switch {
	case r.Err() != nil:
		return nil, r.Err()
	case len(events) == 0 || len(events) > MaxPublishEvents:
		return nil, fmt.Errorf("%d events: want 1 to %d", len(events), MaxPublishEvents)
	}
	for i := range events {
		if d := events[i].Data; len(d) == 0 {
			return nil, ErrMalformed
		} else if err := checkMessageSize(len(d) - 1); err != nil {
			return nil, err
		} else if _, ok := python.SerializerByID(d[0]); !ok {
			return nil, fmt.Errorf("message in unknown serializer %d", d[0])
		}
	}
	return events, CheckAppend(events, len(b))
}
