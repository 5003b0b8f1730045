package operator

import "testing"

func TestIsLoopback_AcceptsOnlyLoopbackIPs(t *testing.T) {
	for address, want := range map[string]bool{
		"127.0.0.1": true, "::1": true, "127.0.0.2:6379": true, "[::1]:6379": true,
		"*": false, "::*": false, "0.0.0.0": false, "10.0.0.1:6379": false, "::": false, "": false,
	} {
		if got := isLoopback(address); got != want {
			t.Errorf("isLoopback(%q) = %v, want %v", address, got, want)
		}
	}
}

func TestParseInfo_PrefersProductVersion(t *testing.T) {
	for info, want := range map[string]string{
		"redis_version:7.0.15\r\n": "redis 7.0.15",
		"redis_version:7.2.4\r\nserver_name:valkey\r\nvalkey_version:9.1.2\r\n": "valkey 9.1.2",
		"redis_version:7.2.4\r\nserver_name:other\r\n":                          "other 7.2.4",
	} {
		if x := parseInfo(info); x.Product+" "+x.Version != want {
			t.Errorf("parseInfo(%q) has the product %s %s, want %s", info, x.Product, x.Version, want)
		}
	}
}

func FuzzParseInfo(f *testing.F) {
	f.Add("# Server\r\nredis_version:7.0.15\r\nrun_id:abc\r\nuptime_in_seconds:3\r\n\r\nrole:master\r\ncluster_enabled:0\r\n")
	f.Add("redis_version:7.2.4\r\nserver_name:valkey\r\nuptime_in_seconds:99999999999999999999\r\nmaxmemory:-1\r\n")
	f.Add("uptime_in_seconds:9223372036854775807\nconnected_slaves:9999999999\n:\n::\n")
	f.Fuzz(func(t *testing.T, text string) {
		x := parseInfo(text)
		if x.Uptime < 0 || x.Replicas < 0 || x.MaxMemory < 0 || x.Used < 0 || x.Evicted < 0 {
			t.Errorf("parseInfo(%q) = %+v, want nothing below 0", text, x)
		}
	})
}
