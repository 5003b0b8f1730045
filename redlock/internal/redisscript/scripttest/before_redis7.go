package scripttest

import (
	"context"
	"fmt"

	"github.com/redis/go-redis/v9"
)

// hideACLCheck is Lua code that hides redis.acl_check_cmd, which was added in Redis 7, from the code after it.
const hideACLCheck = "local server = redis " +
	"local redis = setmetatable({}, {__index = function(_, name) return name ~= 'acl_check_cmd' and server[name] or nil end}) "

// beforeRedis7 is a hook that puts hideACLCheck before each script that a client runs outside of a pipeline.
type beforeRedis7 struct{}

func (beforeRedis7) DialHook(next redis.DialHook) redis.DialHook { return next }

func (beforeRedis7) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (beforeRedis7) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		switch args := cmd.Args(); cmd.Name() {
		case "evalsha":
			args[1] = redis.NewScript("never loaded").Hash() // after the reply NOSCRIPT, the client sends the source
		case "eval":
			args[1] = fmt.Sprint(hideACLCheck, args[1])
		}
		return next(ctx, cmd)
	}
}
