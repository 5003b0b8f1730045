package taskqueue

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"
)

// The list holds names instead of fields, so that the test still compiles if go-redis drops an experimental option.
func TestPrivateOptions_CopiesEveryOptionThatIsNotListed(t *testing.T) {
	notCopied := strings.Fields(`MaxRetries MinRetryBackoff MaxRetryBackoff ContextTimeoutEnabled PoolSize MaxConcurrentDials
		MinIdleConns MaxIdleConns MaxActiveConns PipelineReadBufferSize PipelineWriteBufferSize PipelinePoolSize
		PipelineMinIdleConns AutoPipelineOptions DisableIndentity UnstableResp3 PushNotificationProcessor FailingTimeoutSeconds
		MaintNotificationsConfig CommandMetadata ClientSideCacheConfig ClientSideCacheTrackingMode ClientSideCacheable
		ClientSideCache ClientSideCacheStrategy ClientSideCacheRefreshOnInvalidate ClientSideCacheCoalesceMisses
		ClientSideCacheInvalidationBatchWindow`)
	opts := &redis.Options{
		Limiter: struct{ redis.Limiter }{}, OTelRecorder: struct{ redis.OTelRecorder }{},
		StreamingCredentialsProvider: struct {
			auth.StreamingCredentialsProvider
		}{},
	}
	for field, v := range reflect.ValueOf(opts).Elem().Fields() {
		if !field.IsExported() || slices.Contains(notCopied, field.Name) {
			continue
		}
		switch {
		case v.Kind() == reflect.Bool:
			v.SetBool(true)
		case v.Kind() == reflect.String:
			v.SetString("example")
		case v.CanInt():
			v.SetInt(1)
		case v.Kind() == reflect.Func:
			v.Set(reflect.MakeFunc(v.Type(), nil))
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
		}
		if reflect.ValueOf(privateOptions(opts)).Elem().FieldByIndex(field.Index).IsZero() {
			t.Errorf("the option %s is lost: copy it, or add it to the list of this test", field.Name)
		}
	}
}
