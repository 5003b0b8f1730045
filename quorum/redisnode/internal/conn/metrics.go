package conn

import (
	"context"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
)

// go-redis gives the pool of each client a new name, and its metrics have a series for each name. A node creates a client for
// every connection and for every request of a lookup, so these names would fill the application's metrics.

// recorderFor returns the recorder for the clients of the server at addr. They report to chosen, the recorder in the
// application's options, under one pool name. If chosen is nil, they report nothing, not even to the global recorder.
func recorderFor(chosen redis.OTelRecorder, addr string) redis.OTelRecorder {
	if chosen == nil {
		return noRecorder{}
	}
	return onePool{chosen, addr + "_redlock"}
}

// A onePool replaces the pool name in the events that the opening of a connection causes.
type onePool struct {
	redis.OTelRecorder
	name string
}

type namedConn struct {
	addr net.Addr
	pool string
}

func (c namedConn) RemoteAddr() net.Addr { return c.addr }
func (c namedConn) PoolName() string     { return c.pool }

func (p onePool) rename(cn redis.ConnInfo) redis.ConnInfo {
	if cn == nil {
		return nil
	}
	return namedConn{cn.RemoteAddr(), p.name}
}

func (p onePool) Enabled() bool {
	switchable, is := p.OTelRecorder.(interface{ Enabled() bool })
	return !is || switchable.Enabled()
}

func (p onePool) RecordOperationDuration(ctx context.Context, d time.Duration, cmd redis.Cmder, tries int, err error, cn redis.ConnInfo, db int) {
	p.OTelRecorder.RecordOperationDuration(ctx, d, cmd, tries, err, p.rename(cn), db)
}

func (p onePool) RecordPipelineOperationDuration(ctx context.Context, d time.Duration, name string, cmds, tries int, err error, cn redis.ConnInfo, db int) {
	p.OTelRecorder.RecordPipelineOperationDuration(ctx, d, name, cmds, tries, err, p.rename(cn), db)
}

func (p onePool) RecordError(ctx context.Context, kind string, cn redis.ConnInfo, code string, isInternal bool, retries int) {
	p.OTelRecorder.RecordError(ctx, kind, p.rename(cn), code, isInternal, retries)
}

func (p onePool) RecordConnectionCreateTime(ctx context.Context, d time.Duration, cn redis.ConnInfo) {
	p.OTelRecorder.RecordConnectionCreateTime(ctx, d, p.rename(cn))
}

func (p onePool) RecordConnectionWaitTime(ctx context.Context, d time.Duration, cn redis.ConnInfo) {
	p.OTelRecorder.RecordConnectionWaitTime(ctx, d, p.rename(cn))
}

func (p onePool) RecordConnectionClosed(ctx context.Context, cn redis.ConnInfo, reason string, err error) {
	p.OTelRecorder.RecordConnectionClosed(ctx, p.rename(cn), reason, err)
}

type noRecorder struct{}

func (noRecorder) Enabled() bool { return false }

func (noRecorder) RecordOperationDuration(context.Context, time.Duration, redis.Cmder, int, error, redis.ConnInfo, int) {
}

func (noRecorder) RecordPipelineOperationDuration(context.Context, time.Duration, string, int, int, error, redis.ConnInfo, int) {
}

func (noRecorder) RecordStreamLag(context.Context, time.Duration, redis.ConnInfo, string, string, string) {
}
func (noRecorder) RecordConnectionCreateTime(context.Context, time.Duration, redis.ConnInfo) {}
func (noRecorder) RecordConnectionRelaxedTimeout(context.Context, int, redis.ConnInfo, string, string) {
}
func (noRecorder) RecordConnectionHandoff(context.Context, redis.ConnInfo, string)           {}
func (noRecorder) RecordError(context.Context, string, redis.ConnInfo, string, bool, int)    {}
func (noRecorder) RecordMaintenanceNotification(context.Context, redis.ConnInfo, string)     {}
func (noRecorder) RecordConnectionWaitTime(context.Context, time.Duration, redis.ConnInfo)   {}
func (noRecorder) RecordConnectionClosed(context.Context, redis.ConnInfo, string, error)     {}
func (noRecorder) RecordPubSubMessage(context.Context, redis.ConnInfo, string, string, bool) {}
