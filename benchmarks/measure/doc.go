// Package measure contains what all measurements share: Redis servers and what they used, processes, rounds, and
// distributions of durations.
//
// A scenario measures its subjects in some ways: in rotating rounds with [Compare], or once with [Each]. [All] repeats
// that for one more parameter. [Repeat] keeps callers in this process busy. [StartWorkers] starts other processes, which
// take their orders with [Follow] or [Meanwhile].
package measure
