// Package trace checks the log files of clients of any lock for violations of mutual exclusion. It reports which clients
// held a lock at the same time, when, and the likely cause.
//
// The files may come from programs in any language, and from several machines. chaos/histories.md describes their lines.
// [Scan] reads them, and [Trace.Verdict] says whether the history is correct. [Read] also builds a history for package judge.
//
// A client counts as holding a lock from its "granted" or "resumed" line to the last line that shows it still relying on the
// lock: "valid", "renewed", "released" or, under a semaphore, "written". An overlap that clock differences between machines could explain is reported as
// [Unsure]. So is a write that may have taken effect either before or after the next grant: a line is logged after its action.
//
// # Guarantees
//
// A verdict is OK only if every file has events, every line that resembles an event was read, and no time or client is
// ambiguous. Anything else is a [Fault], which names the file, the line and the remedy. Faults do not hide the violations
// that the other lines prove.
//
// A log counts as complete unless it shows a gap: an event without its grant, a second grant without an end, time that runs
// backward, or an unreadable line. A violation is proven, and a verdict is OK, only if that holds under every reading of the
// gaps. [Invariants] and [Doubt] apply the same checks to the events of a [Translator].
//
// # Limits
//
// The files may have [MaxSize] bytes in total, and a line [MaxLine] bytes. A line that has neither the key "event" nor the key "lock" is taken to be
// unrelated, whatever its text says.
package trace
