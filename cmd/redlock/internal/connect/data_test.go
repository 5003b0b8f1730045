package connect

import (
	"context"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// openData opens a client that is closed at the end of the test. The client does not connect until it is used.
func openData(t *testing.T, url string) DataNode {
	t.Helper()
	node, err := OpenData(url, 1, NodesTLS{})
	if err != nil {
		t.Fatalf("OpenData(%q): %v", url, err)
	}
	t.Cleanup(func() { _ = node.Client.Close() })
	return node
}

func TestOpenData_ParsesServerSentinelAndClusterURLs(t *testing.T) {
	for url, want := range map[string]string{
		"h:1":                                                         "h:1",
		"unix:///a.sock?db=1&replicas=1":                              "/a.sock",
		"redis://h:1/2?replicas=many&tag={any}":                       "h:1",
		"redis://h:1?protocol=4&pool_size=99999999999":                "h:1", // OpenData overrides both options, so their invalid values do not matter
		"redis+sentinel://s:1?master_name=m":                          "sentinel m at s:1",
		"rediss+sentinel://s:1/3?addr=t:2&master_name=m&replicas=2":   "sentinel m at s:1, t:2",
		"redis+sentinel://s:1?master_name=m&route_randomly=false":     "sentinel m at s:1",
		"redis+sentinel://s:1?master_name=m&username=me@example.com":  "sentinel m at s:1",
		"redis+cluster://c:1":                                         "cluster at c:1",
		"REDISS+Cluster://c:1/0?addr=d:2&replicas=1&tag=a&tag=b":      "cluster at c:1, d:2",
		"redis+cluster://c:1?client_name=app@host&max_redirects=5":    "cluster at c:1",
		"redis+sentinel://s:1?master_name=m&password=p&replicas=1":    "sentinel m at s:1",
		"redis+sentinel://s:1?replicas=1&master_name=m&password=p%27": "sentinel m at s:1",
	} {
		for _, written := range []string{url, " " + url + "\r\n", `"` + url + `"`, "\ufeff'" + url + "'\n"} {
			if got := openData(t, written).Address; got != want {
				t.Errorf("OpenData(%q) connects to %q, want %q", written, got, want)
			}
		}
	}
}

func TestOpenData_ParsesPasswordParameterOfSentinelURL(t *testing.T) {
	const url = "redis+sentinel://:other@s:1?master_name=m&password="
	for written, want := range map[string]string{
		url + "p%26w":       "p&w",
		url + "p@w":         "p@w",
		url + "pw'":         "pw'",
		"'" + url + "pw'":   "pw",
		"“" + url + "p@w”":  "p@w",
		" " + url + "pw \n": "pw",
	} {
		if got := openData(t, written).Client.(*redis.Client).Options().Password; got != want {
			t.Errorf("the password of %q is %q, want %q", written, got, want)
		}
	}
}

func TestOpenData_PassesOptionsToTheClient(t *testing.T) {
	const options = "max_retries=7&min_retry_backoff=3ms&max_active_conns=90&pool_timeout=9s&read_timeout=4s"
	want := map[string]any{
		"MaxRetries": 7, "MinRetryBackoff": 3 * time.Millisecond, "MaxActiveConns": 90, "PoolTimeout": 9 * time.Second,
		"ReadTimeout": 4 * time.Second, "DialTimeout": dataTimeout, "DialerRetries": dataRetries,
		"PoolSize": 1 + spareConnections, "Protocol": 2, "ContextTimeoutEnabled": true, "DisableIdentity": true,
	}
	for url, got := range map[string]func(redis.UniversalClient) any{
		"redis://h:1?":                        func(c redis.UniversalClient) any { return *c.(*redis.Client).Options() },
		"redis+sentinel://s:1?master_name=m&": func(c redis.UniversalClient) any { return *c.(*redis.Client).Options() },
		"redis+cluster://c:1?":                func(c redis.UniversalClient) any { return *c.(*redis.ClusterClient).Options() },
	} {
		node := openData(t, url+options)
		for field, value := range want {
			if field == "DialTimeout" && strings.Contains(url, "sentinel") {
				// One dial includes a lookup: a second of patience, a Sentinel's dial, and its two replies.
				value = time.Second + dataTimeout + 2*4*time.Second + dataTimeout
			}
			if actual := reflect.ValueOf(got(node.Client)).FieldByName(field).Interface(); actual != value {
				t.Errorf("%s: %s = %v, want %v", url, field, actual, value)
			}
		}
		if node.Timeout != 4*time.Second {
			t.Errorf("%s: a command may take %v, want the read_timeout", url, node.Timeout)
		}
	}
	cluster := openData(t, "redis+cluster://c:1?max_redirects=5").Client.(*redis.ClusterClient).Options()
	if cluster.MaxRedirects != 5 || cluster.MaxRetries != -1 {
		t.Errorf("a Cluster has %d redirections and %d retries, want 5 and none (-1)", cluster.MaxRedirects, cluster.MaxRetries)
	}
}

func TestOpenData_RejectsInvalidURLWithSameErrorAsForLockNode(t *testing.T) {
	const sentinel, cluster = "redis+sentinel://:s3cret@s:1?replicas=1&master_name=m&", "redis+cluster://:s3cret@c:1?replicas=1&tag=t&"
	for url, want := range map[string]string{
		sentinel + "route_by_latency=true":             "route_by_latency=true sends commands to replicas",
		sentinel + "route_randomly=1":                  "route_randomly=1 sends commands to replicas",
		sentinel + "replica_only=0&replica_only=true":  "replica_only=true sends commands to replicas",
		cluster + "read_only=true":                     "read_only=true sends commands to replicas",
		cluster + "route_by_latency=true":              "route_by_latency=true sends commands to replicas",
		cluster + "route_randomly=true":                "route_randomly=true sends commands to replicas",
		cluster + "colour=red":                         "colour",
		sentinel + "password=my&s3cret":                "unknown or malformed option",
		sentinel + "password=my#s3cret":                "options are malformed",
		"redis+cluster://c:1/5?replicas=1&tag=t":       `only database 0, not "5"`,
		"redis+cluster://c:1,d:2?replicas=1&tag=t":     "a comma or a space",
		"redis+sentinel://s:1?replicas=1":              "add master_name=NAME",
		"redis://h:1?db=1;replicas=1":                  "options are malformed",
		"redis+cluster://alice:1?s3cret@c:1":           "write special characters",
		"redis+cluster://alice:1?tag=s3cret@c:1":       "write special characters",
		"redis+cluster://alice:1/s3cret@c:1":           "write special characters",
		"redis+sentinel://:s3cret%@s:1?master_name=m":  "write special characters",
		"redis+sentinel://alice:1?db=s3cret@s:1&tag=t": "write special characters",
		"redis+ring://:s3cret@h:1":                     "does not start with",
	} {
		_, err := OpenData(url, 1, NodesTLS{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("OpenData(%q): error %v, want %q and no password", url, err, want)
		} else if _, ofNode := redisnode.ParseEndpoint(url); ofNode == nil || ofNode.Error() != err.Error() {
			t.Errorf("%q is refused as data server with %q, but as node with %q", url, err, ofNode)
		}
	}
}

// urlOptions returns the snake_case name of every field in the option structs of go-redis. Most of these names are valid
// query parameters in a Redis URL.
func urlOptions() map[string]bool {
	wordStart := regexp.MustCompile(`([a-z])([A-Z])`)
	names := map[string]bool{}
	for _, options := range []any{redis.Options{}, redis.FailoverOptions{}, redis.ClusterOptions{}} {
		for field := range reflect.TypeOf(options).Fields() {
			names[strings.ToLower(wordStart.ReplaceAllString(field.Name, "${1}_${2}"))] = true
		}
	}
	return names
}

func TestOpenData_DoesNotPanicOnExtremeURLOptionValues(t *testing.T) {
	addr := quorumtest.RedisServer(t).Addr()
	const lifetime = "conn_max_lifetime=2562047h&" // without a lifetime, go-redis ignores the jitter
	values := []string{"true", "-1", "-9223372036854775808", "2147483648", "9223372036854775807", "2562047h"}
	for _, start := range []string{"redis://" + addr + "?", "redis+sentinel://" + addr + "?master_name=m&", "redis+cluster://" + addr + "?"} {
		for option := range urlOptions() {
			for _, value := range values {
				node, err := OpenData(start+lifetime+option+"="+value, 1, NodesTLS{})
				if err != nil {
					// Two errors need not name their option. The error for db says "database" instead, and errors never
					// quote an option that may contain a password.
					if !strings.Contains(err.Error(), option) && option != "db" && option != "password" {
						t.Errorf("%s%s=%s: the error %q does not name the option", start, option, value, err)
					}
					continue
				}
				if strings.HasPrefix(start, "redis://") { // some options take effect only on a connection
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					_ = node.Client.Ping(ctx)
					_, _ = node.Client.Pipelined(ctx, func(p redis.Pipeliner) error { return p.Ping(ctx).Err() })
					cancel()
				}
				_ = node.Client.Close()
			}
		}
	}
}

func TestUsesTLS_DependsOnlyOnURLScheme(t *testing.T) {
	for url, want := range map[string]bool{
		"rediss://h": true, "'REDISS+cluster://h?tag=t'": true, "redis://rediss": false, "rediss.example.com:6379": false, "": false,
	} {
		if got := UsesTLS(url); got != want {
			t.Errorf("UsesTLS(%q) = %v, want %v", url, got, want)
		}
	}
}
