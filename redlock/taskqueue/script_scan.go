package taskqueue

import "github.com/quorumlock/quorumlock/redlock/internal/redisscript"

// scan runs the steps of a script that uses scan.lua until its search is complete. The search of the stream begins at
// firstEntry. step runs the script once with the given cursors. Each reply holds the next cursors, followed by want values
// that scan passes to found.
func scan(s redisscript.Script, firstEntry string, want int, step func(cursors []any) (any, error), found func(values []any)) error {
	for cursors := firstCursors(firstEntry); len(cursors) > 0; {
		raw, err := step(cursors)
		if err != nil {
			return err
		}
		var values []any
		if cursors, values, err = parseScanReply(s, raw, want); err != nil {
			return err
		}
		found(values)
	}
	return nil
}

// firstCursors returns the cursors for the first step of a search.
func firstCursors(firstEntry string) []any { return []any{firstEntry, "-inf", "0"} }

// parseScanReply splits the reply to one step into the next cursors, which are empty at the end, and want values.
func parseScanReply(s redisscript.Script, raw any, want int) (cursors, values []any, err error) {
	if reply, _ := raw.([]any); len(reply) == 1+want {
		if cursors, ok := reply[0].([]any); ok {
			return cursors, reply[1:], nil
		}
	}
	return nil, nil, replyError(s.Name, raw)
}
