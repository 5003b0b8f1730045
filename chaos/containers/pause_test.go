package containers

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"
)

// On a busy machine, the engine may give up before all threads of a container are frozen. Pause then tries again.
func TestPause_RetriesWhenEngineCannotFreeze(t *testing.T) {
	asked := 0
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case strings.HasSuffix(r.URL.Path, "/pause"):
			if asked++; asked < 3 {
				w.WriteHeader(http.StatusInternalServerError)
				_, _ = w.Write([]byte(`{"message":"OCI runtime pause failed: unable to freeze: unknown"}`))
				return
			}
			w.WriteHeader(http.StatusNoContent)
		case strings.HasSuffix(r.URL.Path, "/json"):
			_, _ = w.Write([]byte(`{"State":{"Running":true,"Paused":true}}`))
		}
	}))
	defer engine.Close()
	c, err := client.New(client.WithHost("tcp://"+engine.Listener.Addr().String()), client.WithAPIVersion("1.41"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s := &server{fleet: &Fleet{engine: &testcontainers.DockerClient{Client: c}}, DockerContainer: &testcontainers.DockerContainer{ID: "n1"}}
	if err := s.Pause(t.Context()); err != nil || asked != 3 {
		t.Errorf("Pause = %v, after %d requests", err, asked)
	}
}
