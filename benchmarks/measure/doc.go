// Package measure contains what all measurements share: Redis servers and their resource usage, processes, rounds, and
// distributions of durations.
//
// A scenario measures its subjects in several configurations: in rotating rounds with [Compare], or once with [Each]. [All]
// repeats a measurement for each value of a further parameter. [Repeat] keeps callers in this process busy, and [Arrive] starts
// operations at given times. [StartDelay] puts servers at a distance. [StartWorkers] starts worker processes. [Workers.Order]
// sends them commands, which they receive with [Follow] or [Meanwhile].
package measure
