package conn

import (
	"context"
	"crypto/tls"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

// full returns options with a non-default value in every field that a node overrides or must preserve.
func full() *redis.Options {
	return &redis.Options{
		Addr: "example.com:7000", Username: "alice", Password: "hunter2", DB: 4, ClientName: "me", Protocol: 2,
		TLSConfig: &tls.Config{ServerName: "example.com"}, IdentitySuffix: "x", DisableIdentity: true,
		ConnMaxIdleTime: time.Minute, ConnMaxLifetime: time.Hour,
		CredentialsProvider:        func() (string, string) { return "", "" },
		CredentialsProviderContext: func(context.Context) (string, string, error) { return "", "", nil },
		OnConnect:                  func(context.Context, *redis.Conn) error { return nil },

		MaxRetries: 7, ReadTimeout: -2, WriteTimeout: -1, DialTimeout: time.Minute, DialerRetries: 9,
		DialerRetryBackoff: func(int) time.Duration { return time.Hour }, PoolTimeout: time.Nanosecond,
		PoolSize: 3, MinIdleConns: 2, MaxIdleConns: 1, MaxActiveConns: 1, MaxConcurrentDials: 1, PipelinePoolSize: 5,
		ReadBufferSize: 1, WriteBufferSize: 1, Limiter: limiter{},
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeEnabled},
	}
}

type limiter struct{}

func (limiter) Allow() error       { return nil }
func (limiter) ReportResult(error) {}

func TestNewConnector_OverridesRetryPoolAndTimeoutOptions(t *testing.T) {
	existing := redis.NewClient(&redis.Options{Addr: "example.com:7000", MaxRetries: -1, ReadTimeout: -1, WriteTimeout: -2})
	t.Cleanup(func() { _ = existing.Close() })
	for name, opts := range map[string]*redis.Options{
		"fresh": {Addr: "example.com:7000"}, "full": full(), "another client's": existing.Options(),
	} {
		t.Run(name, func(t *testing.T) {
			before := *opts
			connector := NewConnector(opts, dial.New(opts), nil, clock.Process())
			if changed := differences(before, *opts); len(changed) > 0 {
				t.Errorf("NewConnector changed the caller's %v", changed)
			}
			client := redis.NewClient(&connector.Options)
			defer func() { _ = client.Close() }()
			got := client.Options() // after go-redis has applied its defaults
			if !got.ContextTimeoutEnabled || got.MaxRetries != 0 || got.DialerRetries != 1 || got.DialerRetryBackoff != nil {
				t.Errorf("contexts %v, %d retries, %d dials", got.ContextTimeoutEnabled, got.MaxRetries, got.DialerRetries)
			}
			for what, d := range map[string]time.Duration{"read": got.ReadTimeout, "write": got.WriteTimeout, "pool": got.PoolTimeout} {
				if d <= time.Second {
					t.Errorf("%s timeout %v is not above the longest deadline of an Ask", what, d)
				}
			}
			if want := max(opts.DialTimeout, 5*time.Second); got.DialTimeout != want {
				t.Errorf("dial timeout = %v, want %v", got.DialTimeout, want)
			}
			if got.PoolSize != 1 || got.MinIdleConns != 0 || got.MaxIdleConns != 0 || got.MaxActiveConns != 0 || got.MaxConcurrentDials != 1 || got.PipelinePoolSize != -1 {
				t.Errorf("pool %d, idle %d to %d, active %d, dials %d, pipeline pool %d", got.PoolSize, got.MinIdleConns,
					got.MaxIdleConns, got.MaxActiveConns, got.MaxConcurrentDials, got.PipelinePoolSize)
			}
			if !got.DisableIdentity {
				t.Error("DisableIdentity = false, want true: the server's ACL may deny CLIENT SETINFO")
			}
			if got.Limiter != nil || got.MaintNotificationsConfig.Mode != maintnotifications.ModeDisabled {
				t.Error("the limiter or maintenance notifications are on")
			}
		})
	}
}

// Each option of go-redis is in one of these lists. They hold names instead of fields, so that the test still compiles if
// go-redis drops an experimental option.
var (
	// copiedOptions keep the application's value, and adaptedOptions depend on it.
	copiedOptions = strings.Fields(`Network Addr NodeAddress DB Dialer TLSConfig Protocol Username Password
		AuthEmptyPassword CredentialsProvider StreamingCredentialsProvider ConnMaxLifetime
		ConnMaxIdleTime ClientName IdentitySuffix DisableIdentity DialTimeout ReadTimeout`)
	adaptedOptions = strings.Fields(`DisableIndentity OTelRecorder OnConnect CredentialsProviderContext`)
	// ignoredOptions concern retries, pools and commands, which a node leaves to no go-redis client.
	ignoredOptions = strings.Fields(`MaxRetries MinRetryBackoff MaxRetryBackoff DialerRetries DialerRetryTimeout DialerRetryBackoff
		WriteTimeout ContextTimeoutEnabled ReadBufferSize WriteBufferSize PipelineReadBufferSize PipelineWriteBufferSize
		PipelinePoolSize PipelineMinIdleConns AutoPipelineOptions PoolFIFO PoolSize MaxConcurrentDials PoolTimeout MinIdleConns
		MaxIdleConns MaxActiveConns ConnMaxLifetimeJitter ConnMaxLifetimeReapInterval Limiter UnstableResp3
		PushNotificationProcessor FailingTimeoutSeconds MaintNotificationsConfig CommandMetadata ClientSideCacheConfig
		ClientSideCacheTrackingMode ClientSideCacheable ClientSideCache ClientSideCacheStrategy
		ClientSideCacheRefreshOnInvalidate ClientSideCacheCoalesceMisses ClientSideCacheInvalidationBatchWindow`)
)

func TestTune_TreatsEveryOptionAsClassified(t *testing.T) {
	for field := range reflect.TypeFor[redis.Options]().Fields() {
		if !field.IsExported() {
			continue
		}
		base, opts := redis.Options{IdentitySuffix: "base"}, redis.Options{IdentitySuffix: "base"}
		setExample(reflect.ValueOf(&opts).Elem().FieldByIndex(field.Index))
		hasEffect := len(differences(*Tune(&base), *Tune(&opts))) > 0
		switch name := field.Name; {
		case slices.Contains(copiedOptions, name):
			if !hasEffect || differences(opts, *Tune(&opts))[name] {
				t.Errorf("%s is not copied", name)
			}
		case slices.Contains(adaptedOptions, name), slices.Contains(ignoredOptions, name):
			if want := slices.Contains(adaptedOptions, name); hasEffect != want {
				t.Errorf("%s has an effect: %v, want %v", name, hasEffect, want)
			}
		default:
			t.Errorf("go-redis has the new option %s: decide whether a node honors it, and add it to a list of this test", name)
		}
	}
}

// setExample gives v a value other than the zero value, unless it is an interface for which the test has no implementation.
func setExample(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("example")
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(int64(time.Minute))
	case v.CanInt():
		v.SetInt(2)
	case v.CanUint():
		v.SetUint(2)
	case v.Kind() == reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), nil))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	}
	for _, example := range []any{limiter{}, new(credentialsWatcher), noRecorder{}} {
		if reflect.TypeOf(example).AssignableTo(v.Type()) {
			v.Set(reflect.ValueOf(example))
		}
	}
}

func TestTune_LimitsDialWithoutTimeout(t *testing.T) {
	if own := Tune(&redis.Options{DialTimeout: -1}); own.DialTimeout != time.Minute {
		t.Errorf("without a limit of the caller's, dial timeout = %v", own.DialTimeout)
	}
}

// differences returns the exported fields in which a and b differ. Functions are compared by code pointer.
func differences(a, b redis.Options) map[string]bool {
	changed := make(map[string]bool)
	va, vb := reflect.ValueOf(a), reflect.ValueOf(b)
	for i := range va.NumField() {
		fa, fb, field := va.Field(i), vb.Field(i), va.Type().Field(i)
		if !field.IsExported() {
			continue
		}
		equal := fa.Kind() == reflect.Func && fa.Pointer() == fb.Pointer() ||
			fa.Kind() != reflect.Func && reflect.DeepEqual(fa.Interface(), fb.Interface())
		if !equal {
			changed[field.Name] = true
		}
	}
	return changed
}

// WithOptions converts between the plain, Sentinel and Cluster option types of go-redis. Every option that the documentation
// of redisnode.New lists must keep its value when it is converted to the Sentinel or Cluster type and back.
func TestWithOptions_PreservesConnectionOptionsThroughSentinelAndClusterTypes(t *testing.T) {
	want := full()
	want.AuthEmptyPassword, want.StreamingCredentialsProvider = true, new(credentialsWatcher)
	want.Dialer = new(net.Dialer).DialContext
	used := []string{
		"Dialer", "TLSConfig", "Username", "Password", "AuthEmptyPassword", "CredentialsProvider", "CredentialsProviderContext",
		"StreamingCredentialsProvider", "ClientName", "Protocol", "OnConnect", "IdentitySuffix", "DisableIdentity",
		"DialTimeout", "ReadTimeout", "ConnMaxLifetime", "ConnMaxIdleTime",
	}
	failover := WithOptions(&redis.FailoverOptions{MasterName: "m"}, want)
	if failover.MasterName != "m" || WithOptions(new(redis.Options), failover).DB != want.DB {
		t.Errorf("the name of the primary or the database was lost: %+v", failover)
	}
	for through, got := range map[string]*redis.Options{
		"FailoverOptions": WithOptions(new(redis.Options), failover),
		"ClusterOptions":  WithOptions(new(redis.Options), WithOptions(new(redis.ClusterOptions), want)),
	} {
		changed := differences(*want, *got)
		for _, field := range used {
			if changed[field] {
				t.Errorf("%s was lost in %s", field, through)
			}
		}
	}
}
