// Package format encodes what a cache stores on its data server, and what it publishes there: a [Frame] is a stored value, and a
// [Message] an announcement. All versions of package stampede share servers, so neither encoding may change.
package format
