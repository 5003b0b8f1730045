// Package transport carries the requests and announcements of a cache over a go-redis client. It knows neither the type of the values
// nor how they are loaded.
//
//   - A [Reader] reads values, and a [SharedReader] lets concurrent callers share its round trips.
//   - A [Pipeline] batches concurrent requests.
//   - [Shards] tracks which servers reply, with a [Breaker].
//   - A [Subscriber] receives the announcements for all keys over one connection.
//   - A [Sequence] orders the events of one process without a clock.
package transport
