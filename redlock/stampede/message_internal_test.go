package stampede

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// All numbered databases of a Redis server share the Pub/Sub channels. If an announced value or error may come from another
// database, decodeMessage changes the message's kind to msgStored. A waiter that gets msgStored ignores the message's
// content and reads the key from its own database.
func TestDecodeMessage_IgnoresResultsFromOtherDatabases(t *testing.T) {
	blob := frame{mark: 7, fresh: time.Minute, hard: time.Minute, delta: time.Second, payload: []byte("v")}.encode()
	failed := func(database int) message {
		return message{kind: msgFailed, body: []byte(failure{reason: "boom (again)\nand again", database: database}.String())}
	}
	tests := map[string]struct {
		announced message
		database  int // of the waiter
		want      byte
	}{
		"a value of the waiter's database":             {valueMessage(msgValue, blob, 0), 0, msgValue},
		"a value of the waiter's non-zero database":    {valueMessage(msgValue, blob, 5), 5, msgValue},
		"a fenced value of another database":           {valueMessage(msgFenced, blob, 1), 0, msgStored},
		"an unusable value of another database":        {valueMessage(msgUnusable, blob, 1), 0, msgStored},
		"a value of another database":                  {valueMessage(msgValue, blob, 1), 0, msgStored},
		"a value of an earlier version":                {message{kind: msgValue, body: blob}, 0, msgStored},
		"a value of an unknown database":               {valueMessage(msgValue, blob, unknownDatabase), 0, msgStored},
		"a value, and nobody knows the database":       {valueMessage(msgValue, blob, unknownDatabase), unknownDatabase, msgStored},
		"no value":                                     {message{kind: msgValue, body: []byte("short")}, 0, msgStored},
		"an error of the waiter's database":            {failed(0), 0, msgFailed},
		"an error of another database":                 {failed(1), 0, msgStored},
		"an error of an earlier version":               {message{kind: msgFailed, body: []byte("boom")}, 0, msgStored},
		"an error, and nobody knows the database":      {failed(unknownDatabase), unknownDatabase, msgStored},
		"not found, in the format of an early version": {message{kind: 'N'}, 0, 'N'},
		"an invalidation, from whichever database":     {message{kind: msgInvalidated}, 3, msgInvalidated},
		"a value that is too large to be announced":    {valueMessage(msgValue, make([]byte, maxAnnounced+1), 1), 0, msgStored},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := decodeMessage(string(tc.announced.encode()), tc.database); got.kind != tc.want {
				t.Errorf("decodeMessage() has kind %c, want %c", got.kind, tc.want)
			}
		})
	}
	if got, err := decodeFrame(valueMessage(msgValue, blob, 2).body); err != nil || got.mark != 7 || string(got.payload) != "v" {
		t.Errorf("earlier versions read %+v, %v; want the value and its mark", got, err)
	}
	if got := parseFailure(string(failed(0).body)).reason; got != "boom (again)\nand again" {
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
		"one server, behind an interface": {hidden{single}, unknownDatabase},
		"Sentinel":                        {redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "m", DB: 3}), 3},
		"a Cluster":                       {redis.NewClusterClient(&redis.ClusterOptions{}), 0},
		"a Cluster with OnConnect, which may select a database": {redis.NewClusterClient(&redis.ClusterOptions{OnConnect: func(context.Context, *redis.Conn) error { return nil }}), unknownDatabase},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			defer tc.client.Close()
			if got := databaseOf(tc.client); got != tc.want {
				t.Errorf("database %d, want %d", got, tc.want)
			}
		})
	}
}
