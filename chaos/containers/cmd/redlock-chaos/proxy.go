package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// proxyOptions are the options of the command proxy.
type proxyOptions struct{ listen, control string }

// flags returns the flags of the command proxy, which set the options.
func (o *proxyOptions) flags() *flag.FlagSet {
	flags := proxyCommand.newFlags()
	flags.StringVar(&o.listen, "listen", "127.0.0.1:0", "`address` that Redis clients connect to; port 0 picks a free port")
	flags.StringVar(&o.control, "control", "127.0.0.1:0", "loopback `address` for the control requests; port 0 picks a free port")
	return flags
}

// serveProxy runs a proxy in front of a Redis server until it is interrupted, and returns the exit code.
func serveProxy(args []string, stdout, stderr io.Writer) int {
	var o proxyOptions
	flags := o.flags()
	if code, stop := proxyCommand.parse(flags, args, stderr); stop {
		return code
	}
	if flags.NArg() != 1 {
		return proxyCommand.usageError(stderr, errors.New("want the address of one Redis server, such as 127.0.0.1:6379"))
	}
	host, _, err := net.SplitHostPort(o.control)
	if ip := net.ParseIP(host); err != nil || host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return proxyCommand.usageError(stderr,
			fmt.Errorf("--control %q: want a loopback address such as 127.0.0.1:7100, because control requests are not authenticated", o.control))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return report(stderr, runProxy(ctx, flags.Arg(0), o.listen, o.control, stdout))
}

func runProxy(ctx context.Context, server, listen, control string, stdout io.Writer) error {
	proxy, err := faultproxy.StartAt(listen, server, 1)
	if err != nil {
		return err
	}
	defer proxy.Close() //nolint:errcheck // the program ends
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", control)
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintf(stdout, "proxy for %s is listening on %s; inject a fault with curl -X POST http://%s/hold, and end it with /heal\n", server, proxy.Addr(), listener.Addr())
	s := &http.Server{Handler: commands(proxy), ReadHeaderTimeout: time.Second}
	end := context.AfterFunc(ctx, func() { _ = s.Close() })
	defer end()
	if err := s.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// commands returns the handler that injects the faults of the proxy. GET / returns how often each took effect.
func commands(proxy *faultproxy.Proxy) http.Handler {
	mux := http.NewServeMux()
	for name, inject := range map[string]func(r *http.Request) error{
		"delay": func(r *http.Request) error {
			by, err := time.ParseDuration(r.FormValue("by"))
			if err != nil || by < 0 {
				return fmt.Errorf("by=%q: want a duration that is not negative, such as by=50ms", r.FormValue("by"))
			}
			proxy.Delay(faultproxy.Both, by, 0)
			return nil
		},
		"drop": func(r *http.Request) error {
			count := 1
			if text := r.FormValue("count"); text != "" {
				var err error
				if count, err = strconv.Atoi(text); err != nil || count < 1 {
					return fmt.Errorf("count=%q: want a positive number", text)
				}
			}
			proxy.DropReply(count, faultproxy.Containing(r.FormValue("to")), faultproxy.ThenReset)
			return nil
		},
		"hold": func(*http.Request) error { proxy.Hold(faultproxy.Both); return nil },
		"cut":  func(*http.Request) error { proxy.Refuse(true); proxy.Reset(); return nil },
		"heal": func(*http.Request) error { proxy.Heal(); return nil },
	} {
		mux.HandleFunc("POST /"+name, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Origin") != "" { // a web page in the browser of this machine
				http.Error(w, "requests with an Origin header are refused, so that web pages cannot inject faults", http.StatusForbidden)
				return
			}
			if err := inject(r); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
			_, _ = fmt.Fprintln(w, "ok")
		})
	}
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		did := make(map[faultproxy.Fault]int)
		for _, e := range proxy.Events() {
			did[e.Fault]++
		}
		_ = json.NewEncoder(w).Encode(did) // the client has gone
	})
	return mux
}
