package redisnode

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// A Deployment says how an ordinary go-redis client reaches a single server, the primary that Sentinels name, or a Cluster.
// It is for data that is stored beside the locks, such as a cache or a task queue. Create it with [ParseDeployment].
type Deployment struct {
	// Options hold the settings of the client. They may be changed before NewClient is called. For Sentinel and Cluster,
	// Addr is the first address in the URL, and changing it has no effect.
	Options *redis.Options

	locator locator
}

// ParseDeployment parses a URL with the syntax, the checks and the errors of [ParseEndpoint]. It ignores the options replicas
// and tag, so it accepts the URL of any node, but needs neither option.
//
// As in go-redis, the options of a Sentinel or Cluster URL may contain an unescaped @, and the option password may end an
// unquoted URL with a quote.
func ParseDeployment(rawURL string) (*Deployment, error) {
	d, err := parseDeployment(escapeOptions(rawURL))
	if _, query, _ := strings.Cut(rawURL, "?"); err != nil && strings.Contains(query, "@") {
		return nil, errAt // the options may be the rest of a password with an unescaped ?, which err might quote
	}
	return d, err
}

func parseDeployment(rawURL string) (*Deployment, error) {
	u, s, err := splitURL(rawURL)
	if err != nil {
		return nil, err
	}
	u.RawQuery = strings.Join(slices.DeleteFunc(strings.Split(u.RawQuery, "&"), isGroupOption), "&")
	if s.namesGroup(u) {
		err = checkGroupSyntax(u)
	}
	d := new(Deployment)
	if err == nil {
		d.Options, d.locator, err = s.parseOptions(u)
	}
	if err != nil {
		return nil, withoutPassword(err, u)
	}
	return d, nil
}

// isGroupOption reports whether option, in the form name=value, sets a field of [Group].
func isGroupOption(option string) bool {
	return strings.HasPrefix(option, "replicas=") || strings.HasPrefix(option, "tag=")
}

// escapeOptions percent-encodes the characters that ParseDeployment accepts in the options of a Sentinel or Cluster URL, and
// that splitURL would refuse or trim.
func escapeOptions(rawURL string) string {
	base, query, hasQuery := strings.Cut(strings.TrimSpace(rawURL), "?")
	if name, _, _ := strings.Cut(base, "://"); !hasQuery || !strings.Contains(name, "+") {
		return rawURL
	}
	options := strings.Split(query, "&")
	for i, option := range options {
		if !isGroupOption(option) { // no number or tag has an @, so such an option is a part of a password
			options[i] = strings.ReplaceAll(option, "@", "%40")
		}
	}
	quoted := strings.TrimLeft(base, trimmedAroundURL) != base
	if last := &options[len(options)-1]; !quoted && strings.HasPrefix(*last, "password=") {
		*last = strings.NewReplacer(`"`, "%22", "'", "%27", "`", "%60").Replace(*last)
	}
	return base + "?" + strings.Join(options, "&")
}

// Address says where the client connects, as in "host:6379", "sentinel NAME at s1:26379, s2:26379" or "cluster at
// seed:6379". It contains no credentials.
func (d *Deployment) Address() string { return d.locator.address(d.Options) }

// IsCluster reports whether the deployment is a Redis Cluster.
func (d *Deployment) IsCluster() bool {
	_, is := d.locator.(clusterLocator)
	return is
}

// NewClient returns a client, which the caller closes. The error names every option whose value would make go-redis panic.
// Under Sentinel, each dial begins with a lookup of the primary, so the client's DialTimeout includes the time for that.
func (d *Deployment) NewClient() (redis.UniversalClient, error) {
	if err := checkRanges(d.Options); err != nil {
		return nil, fmt.Errorf("redisnode: %w", err)
	}
	return d.locator.newClient(d.Options), nil
}

// checkRanges returns an error that names every number which go-redis cannot handle, by its name in a URL.
func checkRanges(o *redis.Options) error {
	const (
		maxCount  = math.MaxInt32 // go-redis keeps counts in 32 bits
		maxPool   = 1 << 24       // go-redis allocates a slot for each connection of a pool in advance
		maxBuffer = 1 << 30
		maxJitter = math.MaxInt64 / 2 // go-redis doubles the jitter
	)
	var errs []error
	for _, option := range []struct {
		name       string
		value, max int
	}{
		{"pool_size", o.PoolSize, maxPool},
		{"min_idle_conns", o.MinIdleConns, maxCount},
		{"max_idle_conns", o.MaxIdleConns, maxCount},
		{"max_active_conns", o.MaxActiveConns, maxCount},
		{"read_buffer_size", o.ReadBufferSize, maxBuffer},
		{"write_buffer_size", o.WriteBufferSize, maxBuffer},
		{"pipeline_pool_size", o.PipelinePoolSize, maxPool},
		{"pipeline_min_idle_conns", o.PipelineMinIdleConns, maxCount},
		{"pipeline_read_buffer_size", o.PipelineReadBufferSize, maxBuffer},
		{"pipeline_write_buffer_size", o.PipelineWriteBufferSize, maxBuffer},
	} {
		if option.value > option.max || option.value < math.MinInt32 {
			errs = append(errs, fmt.Errorf("%s=%d is not between 0 and %d", option.name, option.value, option.max))
		}
	}
	if o.ConnMaxLifetimeJitter > maxJitter {
		errs = append(errs, fmt.Errorf("conn_max_lifetime_jitter=%v is longer than 146 years", o.ConnMaxLifetimeJitter))
	}
	return errors.Join(errs...)
}
