// Package sim provides in-memory clusters for experiments, with a simulated network: [Memory] calls its nodes directly, and
// [SimulatedRedis] has small Redis servers, which the clients use through the real client library.
//
// Inside a synctest bubble a run takes no real time. The seed fixes the faults and the random numbers, but not the order of
// goroutines and timers that are due at the same instant, which the Go runtime decides. So on one processor the same seed
// usually repeats a run exactly, but not always. [experiment.History.Hash] shows whether it did.
package sim
