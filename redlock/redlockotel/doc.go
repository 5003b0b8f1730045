// Package redlockotel instruments locks with OpenTelemetry spans and metrics.
//
// [Wrap] a [redlock.Locker] once, and use the result in its place:
//
//	traced := redlockotel.Wrap(locker)
//	err := traced.Do(ctx, "invoice:42", charge)
//
// The call records three consecutive spans, all children of the span in ctx:
//   - "redlock acquire" lasts from the call until the lock is acquired.
//   - "redlock hold" lasts while the lock is held. Spans that the critical section starts are its children.
//   - "redlock release" covers the release.
//
// Spans have the lock name as an attribute. To keep the cardinality low, metrics do not, unless you use
// [WithLockAttribute]. Names, units and the attribute error.type follow OpenTelemetry's conventions;
// docs/reference/metrics.md lists them.
//
// The wrapper does not use the Locker's hooks, so you can still set your own. Pass the original Locker to packages that
// need one, such as leader and stampede.
//
// "Arguments and callbacks" in package [redlock] says what happens if an attribute function or a tracer panics.
//
// This package is a separate module, so that applications without it do not depend on OpenTelemetry.
package redlockotel
