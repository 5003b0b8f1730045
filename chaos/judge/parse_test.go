package judge

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// parse reads a history in a format for people, with one line per event, such as
//
//	20ms c1/3 acquired token=1 left=1s votes=3
//
// The fields are the time, the actor, the kind of event, and optional attributes. The actor is a client and lease number
// (c1/3), a client (c1), a node (n1) or "-". The lock is called "job" unless name= sets another name.
func parse(t *testing.T, story string) history {
	t.Helper()
	var h history
	for text := range strings.Lines(story) {
		if strings.TrimSpace(text) == "" {
			continue
		}
		e, err := parseEvent(strings.Fields(text))
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		h = append(h, e)
	}
	return h
}

func parseEvent(words []string) (event, error) {
	if len(words) < 3 {
		return event{}, fmt.Errorf("want a time, who, and a kind")
	}
	at, err := time.ParseDuration(words[0])
	if err != nil {
		return event{}, err
	}
	e := event{At: at, Kind: experiment.Kind(words[2])}
	client, lease, ofLease := strings.Cut(words[1], "/")
	switch {
	case ofLease:
		e.Client, e.Name = client, "job"
		if e.Lease, err = strconv.Atoi(lease); err != nil {
			return event{}, err
		}
	case strings.HasPrefix(client, "n"):
		e.Node, e.Name = client, "job"
	case client != "-":
		e.Client = client
	}
	for _, lastValidity := range words[3:] {
		if err := set(&e, lastValidity); err != nil {
			return event{}, err
		}
	}
	return e, nil
}

func set(e *event, lastValidity string) (err error) {
	key, value, _ := strings.Cut(lastValidity, "=")
	switch key {
	case "held":
		e.Held = true
	case "once":
		e.Once = true
	case "job":
		e.Job = true
	case "answer":
		e.Answer = experiment.Answer(value)
	case "count":
		e.Count, err = strconv.Atoi(value)
	case "renewed":
		e.Renewed = true
	case "deadline":
		e.Deadline, err = time.ParseDuration(value)
	case "left":
		e.Remaining, err = time.ParseDuration(value)
	case "token":
		e.Token, err = strconv.ParseUint(value, 10, 64)
	case "votes":
		e.Votes, err = strconv.Atoi(value)
	case "node":
		e.Node = value
	case "name":
		e.Name = value
	case "fault":
		e.Fault = experiment.FaultKind(value)
	case "op":
		e.Op = value
	case "value":
		e.Value = value
	case "before":
		e.Before = value
	case "next":
		e.Next = value
	case "data":
		e.Data = value
	case "err":
		e.Err = value
	default:
		err = fmt.Errorf("unknown attribute %q", lastValidity)
	}
	return err
}
