package format

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// All numbered databases of a Redis server share the Pub/Sub channels. If an announced value or error may come from another
// database, DecodeMessage changes the message's kind to msgStored. A waiter that gets msgStored ignores the message's
// content and reads the key from its own database.
func TestDecodeMessage_IgnoresResultsFromOtherDatabases(t *testing.T) {
	blob := Frame{Mark: 7, Fresh: time.Minute, Hard: time.Minute, Delta: time.Second, Payload: []byte("v")}.Encode()
	failed := func(database int) Message {
		return Message{Kind: MsgFailed, Body: []byte(Failure{Reason: "boom (again)\nand again", Database: database}.String())}
	}
	tests := map[string]struct {
		announced Message
		database  int // of the waiter
		want      byte
	}{
		"a value of the waiter's database":             {ValueMessage(MsgValue, blob, 0), 0, MsgValue},
		"a value of the waiter's non-zero database":    {ValueMessage(MsgValue, blob, 5), 5, MsgValue},
		"a fenced value of another database":           {ValueMessage(MsgFenced, blob, 1), 0, msgStored},
		"an unusable value of another database":        {ValueMessage(MsgUnusable, blob, 1), 0, msgStored},
		"a value of another database":                  {ValueMessage(MsgValue, blob, 1), 0, msgStored},
		"a value of an earlier version":                {Message{Kind: MsgValue, Body: blob}, 0, msgStored},
		"a value of an unknown database":               {ValueMessage(MsgValue, blob, UnknownDatabase), 0, msgStored},
		"a value, and nobody knows the database":       {ValueMessage(MsgValue, blob, UnknownDatabase), UnknownDatabase, msgStored},
		"no value":                                     {Message{Kind: MsgValue, Body: []byte("short")}, 0, msgStored},
		"an error of the waiter's database":            {failed(0), 0, MsgFailed},
		"an error of another database":                 {failed(1), 0, msgStored},
		"an error of an earlier version":               {Message{Kind: MsgFailed, Body: []byte("boom")}, 0, msgStored},
		"an error, and nobody knows the database":      {failed(UnknownDatabase), UnknownDatabase, msgStored},
		"not found, in the format of an early version": {Message{Kind: 'N'}, 0, 'N'},
		"an invalidation, from whichever database":     {Message{Kind: MsgInvalidated}, 3, MsgInvalidated},
		"a value that is too large to be announced":    {ValueMessage(MsgValue, make([]byte, maxAnnounced+1), 1), 0, msgStored},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := DecodeMessage(string(tc.announced.Encode()), tc.database); got.Kind != tc.want {
				t.Errorf("decodeMessage() has kind %c, want %c", got.Kind, tc.want)
			}
		})
	}
	if got, err := DecodeFrame(ValueMessage(MsgValue, blob, 2).Body); err != nil || got.Mark != 7 || string(got.Payload) != "v" {
		t.Errorf("earlier versions read %+v, %v; want the value and its mark", got, err)
	}
	if got := ParseFailure(string(failed(0).Body)).Reason; got != "boom (again)\nand again" {
		t.Errorf("the reason is %q, want the loader's error text unchanged", got)
	}
}

func TestDatabaseOf_FindsDatabaseNumberOfEachClientType(t *testing.T) {
	type wrapped struct{ *redis.Client }
	type hidden struct{ redis.UniversalClient }
	single := redis.NewClient(&redis.Options{DB: 4})
	tests := map[string]struct {
		client redis.UniversalClient
		want   int
	}{
		"one server":                      {single, 4},
		"one server, in a wrapper":        {wrapped{single}, 4},
		"one server, behind an interface": {hidden{single}, UnknownDatabase},
		"Sentinel":                        {redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "m", DB: 3}), 3},
		"a Cluster":                       {redis.NewClusterClient(&redis.ClusterOptions{}), 0},
		"a Cluster with OnConnect, which may select a database": {redis.NewClusterClient(&redis.ClusterOptions{OnConnect: func(context.Context, *redis.Conn) error { return nil }}), UnknownDatabase},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			defer tc.client.Close()
			if got := DatabaseOf(tc.client); got != tc.want {
				t.Errorf("database %d, want %d", got, tc.want)
			}
		})
	}
}
