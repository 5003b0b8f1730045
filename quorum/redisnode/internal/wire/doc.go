// Package wire is the format of the commands that a node sends, and of their replies. It has no connection and no goroutine.
//
// encode.go writes a batch of operations as calls of the batch script, whose arguments and replies lua/dispatch.lua describes.
// decode.go turns the replies into answers. limit.go converts an operation's deadline to the server's time. guard.go has the format
// of guard.lua, and confirm.go that of the commands that confirm a batch on a replicated group. resp.go has the Redis protocol.
package wire
